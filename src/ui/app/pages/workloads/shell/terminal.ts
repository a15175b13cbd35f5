// A terminal on the WebSocket of an exec. This module is loaded on demand, because xterm.js is large.
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";
import { path, sessionKey } from "../../../api/client";
import { cssColor } from "../../../state/display";
import "./csp";

export interface Ending {
  ExitCode?: number;
  Error?: string;
}

export interface Session {
  disconnect(): void;
  /** Also removes the terminal. */
  dispose(): void;
}

interface Options {
  exec: string;
  screenReader: boolean;
  /** The ID of the text that says how to leave the terminal. */
  hint: string;
  onEnd: (ending: Ending) => void;
}

const MESSAGE_BYTES = 64 * 1024;
/** A WebSocket cannot slow its sender down, so output is skipped while this much waits to be drawn. */
const BACKLOG_BYTES = 4 * 1024 * 1024;

function createTerminal(element: HTMLElement, { screenReader, hint }: Options) {
  const terminal = new Terminal({
    fontFamily: cssColor("--mono"),
    fontSize: 13,
    lineHeight: 1.2,
    scrollback: 5000,
    minimumContrastRatio: 4.5,
    screenReaderMode: screenReader,
    theme: { background: getComputedStyle(element).backgroundColor, foreground: "#e2e8f0" },
    // A link in the output is the container's, so it stays text.
    linkHandler: { activate: () => undefined },
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(element);
  terminal.textarea?.setAttribute("aria-describedby", hint);
  // The shell gets every key but this one, which moves the focus as usual.
  terminal.attachCustomKeyEventHandler(({ key, shiftKey }) => !(key === "Tab" && shiftKey));
  fit.fit();
  const observer = new ResizeObserver(() => fit.fit());
  observer.observe(element);
  return { terminal, observer };
}

export function openTerminal(element: HTMLElement, options: Options): Session {
  const { terminal, observer } = createTerminal(element, options);
  const key = sessionKey();
  const url =
    location.origin.replace(/^http/, "ws") + path`/exec/${options.exec}/ws?h=${terminal.rows}&w=${terminal.cols}`;
  const socket = new WebSocket(url, key ? ["swarm", `swarm.key.${key}`] : ["swarm"]);
  socket.binaryType = "arraybuffer";

  const send = (bytes: Uint8Array<ArrayBuffer>) => {
    for (let at = 0; at < bytes.length && socket.readyState === WebSocket.OPEN; at += MESSAGE_BYTES) {
      socket.send(bytes.subarray(at, at + MESSAGE_BYTES));
    }
  };
  const resize = () => {
    if (socket.readyState === WebSocket.OPEN)
      socket.send(JSON.stringify({ Height: terminal.rows, Width: terminal.cols }));
  };
  terminal.onData((text) => send(new TextEncoder().encode(text)));
  terminal.onBinary((text) => send(Uint8Array.from(text, (character) => character.charCodeAt(0))));
  terminal.onResize(resize);

  let ending: Ending = { Error: "could not connect: the task's node is unreachable" };
  let [backlog, skipping] = [0, false];
  socket.onopen = () => {
    ending = { Error: "the connection was lost" };
    resize();
    terminal.focus();
  };
  socket.onmessage = ({ data }: MessageEvent<string | ArrayBuffer>) => {
    if (typeof data === "string") {
      ending = JSON.parse(data) as Ending;
      return;
    }
    if (backlog > BACKLOG_BYTES && !skipping) terminal.write("\r\n[output skipped]\r\n");
    skipping = backlog > (skipping ? 0 : BACKLOG_BYTES);
    if (skipping) return;
    backlog += data.byteLength;
    terminal.write(new Uint8Array(data), () => (backlog -= data.byteLength));
  };
  const end = (how: Ending) => {
    socket.onclose = socket.onmessage = null;
    socket.close();
    options.onEnd(how);
  };
  socket.onclose = () => end(ending);
  return {
    disconnect: () => end({}),
    dispose() {
      end({});
      observer.disconnect();
      terminal.dispose();
    },
  };
}

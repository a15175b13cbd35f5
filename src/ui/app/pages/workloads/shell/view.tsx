// A shell in a task. It starts only when the user asks: a link alone must not run anything in a container.
import { Lock, SquareTerminal } from "lucide-preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";
import { split } from "shlex";
import { api, path } from "../../../api/client";
import type { Task } from "../../../api/types";
import { Badge, Button, Card, CommandLine, Empty, Notice } from "../../../components";
import { errorMessage } from "../../../lib/format";
import { whyNot } from "../../../state/session";
import { services, taskName } from "../../../state/store";
import type { Ending, Session } from "./terminal";
import "./shell.css";

type State = "new" | "connecting" | "connected" | Ending;

function useShell(container: string | undefined) {
  const screen = useRef<HTMLDivElement>(null);
  const session = useRef<Session>(undefined);
  const hint = useId();
  const [state, setState] = useState<State>("new");
  useEffect(() => () => session.current?.dispose(), []);
  const connect = async (Cmd: string[], User: string, screenReader: boolean) => {
    session.current?.dispose();
    session.current = undefined;
    setState("connecting");
    try {
      const { openTerminal } = await import("./terminal");
      const streams = { AttachStdin: true, AttachStdout: true, AttachStderr: true };
      const body = { Cmd, User, Tty: true, Env: ["TERM=xterm-256color"], ...streams };
      const { Id } = await api.post<{ Id: string }>(path`/containers/${container ?? ""}/exec`, { body });
      if (!screen.current) return;
      session.current = openTerminal(screen.current, { exec: Id, screenReader, hint, onEnd: setState });
      setState("connected");
    } catch (error) {
      setState({ Error: errorMessage(error) });
    }
  };
  return { screen, hint, state, connect, disconnect: () => session.current?.disconnect() };
}

function Status({ state }: { state: State }) {
  if (state === "connected") return <Badge tone="ok">Connected</Badge>;
  if (state === "connecting") return <Badge tone="info">Connecting</Badge>;
  if (state === "new" || state.ExitCode === undefined) return <Badge>Not connected</Badge>;
  return <Badge tone={state.ExitCode === 0 ? "neutral" : "warn"}>Exited with code {state.ExitCode}</Badge>;
}

/** As a shell splits them. There are none while a quote is open. */
function wordsOf(command: string): string[] {
  try {
    return split(command);
  } catch {
    return [];
  }
}

export function Shell({ task, container }: { task: Task; container: string | undefined }) {
  const { screen, hint, state, connect, disconnect } = useShell(container);
  const [command, setCommand] = useState("sh");
  const [user, setUser] = useState("");
  const [screenReader, setScreenReader] = useState(false);
  const refusal = whyNot({ stack: services.get(task.ServiceID)?.Stack });
  const isRunning = task.State === "running" || task.State === "starting";
  if (state === "new" && (refusal ?? !isRunning)) {
    return (
      <Card>
        <Empty icon={refusal ? Lock : SquareTerminal} title={refusal ?? "The task is not running"}>
          {refusal ? "A shell can read the task's secrets and change its files." : "A shell needs a running container."}
        </Empty>
      </Card>
    );
  }
  const words = wordsOf(command);
  const busy = state === "connected" || state === "connecting";
  const submit = (event: Event) => {
    event.preventDefault();
    if (state === "connected") disconnect();
    else if (!busy) void connect(words, user.trim(), screenReader);
  };
  const text = { disabled: busy, autocapitalize: "off", autocomplete: "off", spellcheck: false } as const;
  return (
    <>
      <section class="card exec" aria-label="Shell">
        <form onSubmit={submit}>
          <label>
            Command <input {...text} required value={command} onInput={(e) => setCommand(e.currentTarget.value)} />
          </label>
          <label>
            User <input {...text} placeholder="default" value={user} onInput={(e) => setUser(e.currentTarget.value)} />
          </label>
          <label class="check">
            <input
              type="checkbox"
              disabled={busy}
              checked={screenReader}
              onChange={() => setScreenReader(!screenReader)}
            />
            Screen reader mode
          </label>
          <Button
            type="submit"
            variant={busy ? "default" : "primary"}
            disabled={!busy && (!container || !isRunning || words.length === 0)}
            onClick={(event) => {
              // The second click of a double click would land on "Disconnect".
              if (event.detail > 1) event.preventDefault();
            }}
          >
            {busy ? "Disconnect" : "Connect"}
          </Button>
        </form>
        {typeof state === "object" && state.Error && <Notice tone="bad">{state.Error}</Notice>}
        <div class="exec-screen">
          <div ref={screen} />
          {state === "new" && <p>Connect to run the command in {taskName(task)}.</p>}
        </div>
        <div class="exec-status">
          <span role="status">
            <Status state={state} />
          </span>
          <span id={hint} class="muted">
            Press Shift+Tab to move the focus out of the terminal.
          </span>
        </div>
      </section>
      <CommandLine
        command={["swarm", "task", "exec", "-it", ...(user.trim() ? ["-u", user.trim()] : []), task.ID, ...words]}
      />
    </>
  );
}

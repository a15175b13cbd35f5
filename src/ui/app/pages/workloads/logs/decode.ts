// Decodes a log response that was requested with `timestamps=1&details=1`.

export interface LogLine {
  /** RFC 3339 in UTC with nine decimals, so that strings compare as times do. */
  time: string;
  node: string;
  service: string;
  task: string;
  stderr: boolean;
  text: string;
}

export interface Decoded {
  lines: LogLine[];
  /** What the server could not read, such as the logs of a node that is down. */
  errors: string[];
}

export interface LogDecoder {
  push(chunk: Uint8Array): Decoded;
  /** Call when the response has ended cleanly. */
  end(): Decoded;
}

/** Characters kept of one line. The daemon splits lines at 16 KiB, so only a broken stream exceeds it. */
export const LINE_MAX = 20_000;
const FRAME_MAX = 1 << 20;
const HEADER = 8;
const STDERR = 2;
const SYSTEM_ERROR = 3;

const TIME = String.raw`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z`;
const ID = String.raw`com\.docker\.swarm\.\w+\.id=(\w+)`;
const PREFIX = new RegExp(`^(${TIME}) ${ID},${ID},${ID} `);
const RECORD_START = new RegExp(String.raw`(?=${TIME} com\.docker\.swarm\.node\.id=)`);
const ERROR_START = "Error grabbing logs: ";

/* eslint-disable no-control-regex -- these patterns exist to remove control characters */
const ESCAPE = /\x1b(?:\[[0-?]*[ -/]*[@-~]|[\]PX^_][^\x07\x1b]*(?:\x07|\x1b\\)|[ -/]*[0-~])/g;
const CONTROL = /[\x00-\x08\x0a-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g;
/* eslint-enable no-control-regex */

/** Drops terminal escape sequences, and makes other control characters and bidirectional overrides visible. */
export function plainText(text: string): string {
  const plain = text.slice(0, LINE_MAX).replace(ESCAPE, "");
  let end = plain.length;
  while (plain[end - 1] === "\n" || plain[end - 1] === "\r") end--;
  return plain.slice(0, end).replace(CONTROL, (character) => {
    const code = character.charCodeAt(0);
    return code < 0x20 ? String.fromCharCode(0x2400 + code) : "\ufffd";
  });
}

function add(out: Decoded, record: string, stderr: boolean): void {
  const found = PREFIX.exec(record);
  if (found) {
    const [prefix, time = "", node = "", service = "", task = ""] = found;
    out.lines.push({ time, node, service, task, stderr, text: plainText(record.slice(prefix.length)) });
  } else if (record.startsWith(ERROR_START)) {
    out.errors.push(plainText(record.slice(ERROR_START.length)));
  }
}

/** For `application/vnd.docker.multiplexed-stream`: one record per frame. */
export function framedDecoder(): LogDecoder {
  const utf8 = new TextDecoder();
  let rest: Uint8Array = new Uint8Array();
  return {
    push(chunk) {
      const bytes = new Uint8Array(rest.length + chunk.length);
      bytes.set(rest);
      bytes.set(chunk, rest.length);
      const view = new DataView(bytes.buffer);
      const out: Decoded = { lines: [], errors: [] };
      let at = 0;
      while (at + HEADER <= bytes.length) {
        const stream = view.getUint8(at);
        const size = view.getUint32(at + 4);
        if (stream > SYSTEM_ERROR || size > FRAME_MAX) throw new Error("the log stream is malformed");
        const end = at + HEADER + size;
        if (end > bytes.length) break;
        add(out, utf8.decode(bytes.subarray(at + HEADER, end)), stream === STDERR);
        at = end;
      }
      rest = bytes.subarray(at);
      return out;
    },
    end: () => ({ lines: [], errors: [] }),
  };
}

/** For a service with a terminal: no frames, so a record ends at a newline or where the next one starts. */
export function rawDecoder(): LogDecoder {
  const utf8 = new TextDecoder();
  let rest = "";
  const decode = (text: string, last: boolean): Decoded => {
    const records = (rest + text).split("\n").flatMap((line) => line.split(RECORD_START));
    rest = last ? "" : (records.pop() ?? "").slice(0, FRAME_MAX);
    const out: Decoded = { lines: [], errors: [] };
    for (const record of records) add(out, record, false);
    return out;
  };
  return {
    push: (chunk) => decode(utf8.decode(chunk, { stream: true }), false),
    end: () => decode(utf8.decode(), true),
  };
}

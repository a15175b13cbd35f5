// Reads a log route into a buffer, and reconnects.
import { useEffect, useMemo, useState } from "preact/hooks";
import { ApiError, request } from "../../../api/client";
import { errorMessage } from "../../../lib/format";
import { epoch } from "../../../state/store";
import { outage } from "../../../state/stream";
import { LINES_MAX, LogBuffer } from "./buffer";
import { framedDecoder, rawDecoder, type Decoded, type LogLine } from "./decode";
import { logQuery, type Selection } from "./selection";

export interface LogStatus {
  state: "loading" | "live" | "reconnecting" | "ended" | "failed";
  /** Why it failed, or which nodes' lines are missing. */
  error?: string;
}

const RENDER_MS = 120;
const RETRY_MS = { first: 500, max: 10_000 };

interface Reading {
  path: string;
  selection: Selection;
  follow: boolean;
  buffer: LogBuffer;
  signal: AbortSignal;
  onStatus: (status: LogStatus) => void;
  onLines: () => void;
}

/** Reads one response to its end, and returns the errors that it reported. */
async function readOnce({ path, selection, follow, buffer, signal, onStatus, onLines }: Reading): Promise<string[]> {
  const query = { stdout: 1, stderr: 1, timestamps: 1, details: 1, follow, ...logQuery(selection, buffer.resume()) };
  const response = await request("GET", path, { query, signal });
  if (follow) onStatus({ state: "live" });
  const decoder = response.headers.get("Content-Type")?.includes("multiplexed") ? framedDecoder() : rawDecoder();
  const errors: string[] = [];
  let pending: LogLine[] = [];
  const flush = () => {
    // After an abort the next connection may have started, and it reads these lines again.
    if (pending.length === 0 || signal.aborted) return;
    buffer.add(pending);
    pending = [];
    onLines();
  };
  const take = (decoded: Decoded) => {
    for (const line of decoded.lines) pending.push(line);
    if (errors.length === 0) errors.push(...decoded.errors);
    if (pending.length >= LINES_MAX) flush();
  };
  const timer = setInterval(flush, RENDER_MS);
  const reader = response.body?.getReader();
  try {
    for (let next = await reader?.read(); next?.value; next = await reader?.read()) take(decoder.push(next.value));
    take(decoder.end());
    return errors;
  } finally {
    clearInterval(timer);
    flush();
    reader?.cancel().catch(() => undefined);
  }
}

async function read(reading: Reading) {
  const { follow, signal, onStatus } = reading;
  for (let delay = RETRY_MS.first; !signal.aborted; delay = Math.min(2 * delay, RETRY_MS.max)) {
    const started = Date.now();
    try {
      const [error] = await readOnce(reading);
      onStatus({ state: follow ? "reconnecting" : "ended", error });
      if (!follow) return;
    } catch (error) {
      const isFinal = error instanceof ApiError && error.status >= 400 && error.status <= 501 && error.status !== 500;
      onStatus({
        state: isFinal ? "failed" : "reconnecting",
        error: error instanceof ApiError ? errorMessage(error) : undefined,
      });
      if (isFinal) return;
    }
    if (Date.now() - started > RETRY_MS.max) delay = RETRY_MS.first;
    await new Promise((resolve) => setTimeout(resolve, delay));
  }
}

function useIsVisible(): boolean {
  const [visible, setVisible] = useState(!document.hidden);
  useEffect(() => {
    const update = () => setVisible(!document.hidden);
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  return visible;
}

/**
 * Holds one connection, and none while the tab is hidden, because all tabs share the browser's six for a host.
 * It reconnects when `version` changes.
 */
export function useLogs(path: string, options: Selection & { follow: boolean; version?: string }) {
  const { tail, since, until, text, follow, version } = options;
  const log = useMemo(
    () => ({ path, selection: { tail, since, until, text }, buffer: new LogBuffer() }),
    [path, tail, since, until, text],
  );
  const [status, setStatus] = useState<LogStatus>({ state: "loading" });
  const [, setRows] = useState(log.buffer.rows);
  const [visible, offline, connection] = [useIsVisible(), !!outage.value, epoch.value];
  useEffect(() => {
    if (!visible || offline) return undefined;
    const controller = new AbortController();
    const { signal } = controller;
    const onStatus = (next: LogStatus) => {
      if (!signal.aborted) setStatus(next);
    };
    setStatus((last) => (log.buffer.rows.length > 0 ? last : { state: "loading" }));
    void read({ ...log, follow, signal, onStatus, onLines: () => setRows(log.buffer.rows) });
    return () => controller.abort();
  }, [log, follow, version, visible, offline, connection]);
  return { buffer: log.buffer, status: offline && follow ? ({ state: "reconnecting" } as LogStatus) : status };
}

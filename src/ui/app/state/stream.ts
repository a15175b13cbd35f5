// Keeps the one `GET /watch` stream open, and feeds the store from it.
import { batch, computed, effect, signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { request } from "../api/client";
import type { WatchLine } from "../api/types";
import { errorMessage } from "../lib/format";
import { lines } from "../lib/lines";
import { applyLine, mergeEvents, NO_TABLES } from "../lib/tables";
import { checkSession, session, sessionError } from "./session";
import { auditVersion, clockOffset, epoch, events, eventsMissed, tables } from "./store";

/** The server sends a line at least every 5 s. */
const SILENCE_MS = 15_000;
const RETRY_MS = { first: 250, max: 5000 };
/** A browser has six connections to a host for all its tabs, so a tab in the background gives up its own. */
const BACKGROUND_MS = 5000;

/** Set while the stream is broken. `since` is when the data was last known to be current. */
export const outage = signal<{ reason: string; since: number } | undefined>(undefined);

const eventReaders = signal(0);
const withEvents = computed(() => eventReaders.value > 0);

/** Adds events to the stream while the component is mounted. They are opt-in because they come from every node. */
export function useEvents() {
  useEffect(() => {
    eventReaders.value++;
    return () => {
      eventReaders.value--;
    };
  }, []);
  return events.value;
}

let lastLineAt = Date.now();

function receive(line: WatchLine) {
  lastLineAt = Date.now();
  if ("Now" in line) clockOffset.value = line.Now - lastLineAt;
  if (line.Type === "snapshot" || line.Type === "delta") tables.value = applyLine(tables.value, line);
  if (line.Type === "events") events.value = mergeEvents(events.value, line.Events);
  if (line.Type === "events" && line.Missed) eventsMissed.value = true;
  if (line.Type === "audit") auditVersion.value++;
  if (line.Type === "snapshot") {
    // Another manager may be serving now.
    if (outage.value) void checkSession();
    outage.value = undefined;
    epoch.value++;
  }
}

/** Reads one connection, and returns why it ended. */
async function read(query: { events?: 1 }, stop: AbortSignal): Promise<string> {
  const connection = new AbortController();
  const abort = () => connection.abort();
  let watchdog = setTimeout(abort, SILENCE_MS);
  const onChunk = () => {
    clearTimeout(watchdog);
    watchdog = setTimeout(abort, SILENCE_MS);
  };
  stop.addEventListener("abort", abort);
  try {
    const { body } = await request("GET", "/watch", { query, signal: connection.signal });
    for await (const line of body ? lines(body, onChunk) : []) {
      if (!stop.aborted) batch(() => receive(JSON.parse(line) as WatchLine));
    }
    return "the manager closed the connection";
  } catch (error) {
    if (connection.signal.aborted) return `no response from the manager for ${SILENCE_MS / 1000} s`;
    return error instanceof TypeError ? "the connection was lost" : errorMessage(error);
  } finally {
    clearTimeout(watchdog);
    stop.removeEventListener("abort", abort);
    abort();
  }
}

async function follow(query: { events?: 1 }, stop: AbortSignal) {
  const stopped = () => stop.aborted;
  for (let delay = RETRY_MS.first; !stopped(); delay = Math.min(2 * delay, RETRY_MS.max)) {
    const started = Date.now();
    const reason = await read(query, stop);
    if (stopped()) return;
    // The stream also ends with the session.
    if (!outage.peek()) void checkSession();
    outage.value = { reason, since: lastLineAt };
    if (lastLineAt - started > RETRY_MS.max) delay = RETRY_MS.first;
    await new Promise((resolve) => setTimeout(resolve, delay * (1 + Math.random() / 2)));
  }
}

const attempt = signal(0);
export function reconnect() {
  attempt.value++;
}

export function startStream() {
  const foreground = signal(!document.hidden);
  let timer: ReturnType<typeof setTimeout> | undefined;
  document.addEventListener("visibilitychange", () => {
    clearTimeout(timer);
    if (document.hidden) timer = setTimeout(() => (foreground.value = false), BACKGROUND_MS);
    else foreground.value = true;
  });
  addEventListener("online", reconnect);

  // Without a quorum the session cannot be checked, but the stream still serves the last known state.
  const admitted = computed(() => session.value?.Authenticated ?? sessionError.value !== "");
  const wanted = computed(() => (admitted.value && foreground.value ? attempt.value : undefined));
  effect(() => {
    if (wanted.value === undefined) return undefined;
    const stop = new AbortController();
    void follow(withEvents.value ? { events: 1 } : {}, stop.signal);
    return () => stop.abort();
  });
  // The next user of this tab must not see the last one's data.
  effect(() => {
    if (admitted.value) return;
    tables.value = NO_TABLES;
    events.value = [];
    eventsMissed.value = false;
    outage.value = undefined;
  });
}

// Data that is not in the stream: specs, histories and usage.
import { useEffect, useRef, useState } from "preact/hooks";
import { api } from "../api/client";
import type { ClusterUsage } from "../api/types";
import { withQuery, type Query } from "../lib/url";
import { epoch } from "./store";
import { outage } from "./stream";

export interface Resource<T> {
  /** The last response for this path. It stays while a newer one loads or fails. */
  data: T | undefined;
  error: Error | undefined;
  reload: () => void;
}

interface ResourceOptions {
  /** Fetches again when this changes. Pass the `Version` of the object's row in the store. */
  version?: string | number;
  /** Fetches again after this many milliseconds, while the tab is visible and connected. */
  poll?: number;
}

const TIMEOUT_MS = 30_000;

/** Fetches `path`, or nothing if it is undefined, and again after a reconnection. Requests never overlap. */
export function useResource<T>(path: string | undefined, { version, poll }: ResourceOptions = {}): Resource<T> {
  const [state, setState] = useState<{ path?: string; data?: T; error?: Error }>({});
  const loader = useRef<() => void>(undefined);

  useEffect(() => {
    if (path === undefined) return undefined;
    let [active, again] = [true, false];
    let pending: AbortController | undefined;
    const load = async () => {
      again = pending !== undefined;
      if (pending) return;
      const request = (pending = new AbortController());
      const timeout = setTimeout(() => request.abort(), TIMEOUT_MS);
      const result = await api.get<T>(path, { signal: request.signal }).then(
        (data) => ({ data, error: undefined }),
        (error: unknown) => ({ error: error as Error }),
      );
      clearTimeout(timeout);
      pending = undefined;
      if (!active) return;
      setState((last) => ({ ...(last.path === path && last), path, ...result }));
      if (again) void load();
    };
    loader.current = () => void load();
    const refresh = () => {
      if (!document.hidden && !outage.peek() && !pending) void load();
    };
    const timer = poll === undefined ? undefined : setInterval(refresh, poll);
    return () => {
      active = false;
      loader.current = undefined;
      pending?.abort();
      clearInterval(timer);
    };
  }, [path, poll]);

  const connection = epoch.value;
  useEffect(() => loader.current?.(), [path, poll, version, connection]);

  const { data, error } = state.path === path ? state : {};
  return { data, error, reload: () => loader.current?.() };
}

const USAGE_POLL_MS = 5000;

/** The current load. `query` may have `service`, `node` and `containers`. */
export function useUsage(query?: Query): ClusterUsage | undefined {
  const { data, error } = useResource<ClusterUsage>(withQuery("/usage", query), { poll: USAGE_POLL_MS });
  return error ? undefined : data;
}

// Requests to the Engine API at the page's own origin.
import { signal } from "@preact/signals";
import { load, save } from "../lib/storage";
import { withQuery, type Query } from "../lib/url";
import type { RefusedHazard } from "./types";

export { path } from "../lib/url";

export class ApiError extends Error {
  /** `status` is 0 if there was no response. */
  constructor(
    message: string,
    readonly status: number,
  ) {
    super(message);
  }
}

export const KEY_NAME = "swarm.session";
/** Browsers send a cookie to every port of a host, so the server also requires this key, which only our origin has. */
export const sessionKey = () => load(KEY_NAME);
export const setSessionKey = (key: string | undefined) => save(KEY_NAME, key);

export const SESSION_ROUTE = "/ui/session";

/** Counts the responses that said that the session is over. Each causes a check of it, which must not count again. */
export const rejections = signal(0);

export interface Options {
  query?: Query;
  /** Sent as JSON. */
  body?: unknown;
  /** A body that is already serialised. */
  json?: string;
  headers?: Record<string, string>;
  signal?: AbortSignal;
  /** It changes nothing, like a request with `dryRun`. */
  isPlan?: boolean;
  /** The codes of the hazards that it accepts. */
  accepted?: string[];
}

/** A plan goes on in spite of them, so that the user is asked once, when the change is about to be made. */
function accepts(hazards: RefusedHazard[], { query, isPlan, accepted = [] }: Options): boolean {
  if (!hazards.every((hazard) => hazard.CanAccept && !accepted.includes(hazard.Code))) return false;
  if (isPlan || query?.dryRun) return true;
  const reasons = hazards.map((hazard) => `${hazard.Message}.\nTo avoid that, ${hazard.Remedy}.`);
  return confirm([...reasons, "Continue anyway?"].join("\n\n"));
}

/** Resolves once the headers of a successful response have arrived, and otherwise throws an `ApiError`. */
export async function request(method: string, path: string, options: Options = {}): Promise<Response> {
  const headers = new Headers(options.headers);
  const key = sessionKey();
  if (key) headers.set("X-Swarm-Session", key);
  const body = options.body === undefined ? options.json : JSON.stringify(options.body);
  if (body) headers.set("Content-Type", "application/json");
  let response: Response;
  try {
    response = await fetch(withQuery(path, { ...options.query, accept: options.accepted }), {
      method,
      headers,
      body,
      signal: options.signal,
      cache: "no-store",
    });
  } catch {
    const outcome = method === "GET" ? "" : "; the change may or may not have been made";
    throw new ApiError(`no response from the manager${outcome}`, 0);
  }
  if (response.ok) return response;
  if (response.status === 401 && path !== SESSION_ROUTE) rejections.value++;
  const failure = (await response.json().catch(() => null)) as { message?: string; Hazards?: RefusedHazard[] } | null;
  if (failure?.Hazards && accepts(failure.Hazards, options)) {
    const accepted = [...(options.accepted ?? []), ...failure.Hazards.map((hazard) => hazard.Code)];
    return request(method, path, { ...options, accepted });
  }
  throw new ApiError(failure?.message ?? `the server responded with status ${response.status}`, response.status);
}

async function json<T>(method: string, path: string, options?: Options): Promise<T> {
  const text = await (await request(method, path, options)).text();
  return (text ? JSON.parse(text) : undefined) as T;
}

export const api = {
  get: <T>(path: string, options?: Options) => json<T>("GET", path, options),
  post: <T = unknown>(path: string, options?: Options) => json<T>("POST", path, options),
  delete: <T = unknown>(path: string, options?: Options) => json<T>("DELETE", path, options),
};

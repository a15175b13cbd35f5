// Who is logged in, and what they may do.
import { signal } from "@preact/signals";
import { api, ApiError, KEY_NAME, rejections, SESSION_ROUTE, setSessionKey } from "../api/client";
import type { Session } from "../api/types";
import { refusal, type Need } from "../lib/access";
import { errorMessage } from "../lib/format";

export type { Need };

const LINK_PREFIX = "#login=";
const RETRY_MS = 3000;
const TIMEOUT_MS = 15_000;

/** Undefined until a manager has responded. Without a quorum, that may take as long as the outage. */
export const session = signal<Session | undefined>(undefined);
/** Why the session could not be checked. */
export const sessionError = signal("");
/** Why the login page is shown again. */
export const loginNotice = signal("");

/** Why this session may not do something, or undefined if it may. */
export function whyNot(need: Need): string | undefined {
  return session.value ? refusal(session.value, need) : "The manager has not confirmed your session yet";
}

let retry: ReturnType<typeof setTimeout> | undefined;
let latestCheck = 0;

export async function checkSession() {
  clearTimeout(retry);
  const check = ++latestCheck;
  try {
    const current = await api.get<Session>(SESSION_ROUTE, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (check !== latestCheck) return;
    if (current.Authenticated) loginNotice.value = "";
    else if (session.value?.Authenticated) loginNotice.value = "Your session has ended.";
    session.value = current;
    sessionError.value = "";
  } catch (error) {
    if (check !== latestCheck) return;
    // Only `swarm ui` passes on such a refusal, when the manager no longer accepts its token.
    if (error instanceof ApiError && error.status === 401) {
      loginNotice.value = `The manager has refused swarm ui: ${error.message}`;
      session.value = { Authenticated: false, Login: "link" };
      sessionError.value = "";
      return;
    }
    sessionError.value = errorMessage(error);
    retry = setTimeout(() => void checkSession(), RETRY_MS);
  }
}

/** `secret` is an access token or the code of a link. It is not stored. */
export async function logIn(secret: string) {
  if (!/^[!-~]+$/.test(secret)) throw new Error("this is not a token: a token has no spaces or non-ASCII characters");
  const { Key } = await api.post<{ Key: string }>(SESSION_ROUTE, { headers: { Authorization: `Bearer ${secret}` } });
  setSessionKey(Key);
  await checkSession();
  if (session.value?.Authenticated) return;
  throw new Error(sessionError.value || "the browser did not keep the session: allow cookies for this site");
}

export async function logOut() {
  await api.delete(SESSION_ROUTE);
  setSessionKey(undefined);
  await checkSession();
  loginNotice.value = "You have logged out.";
}

/** Checks the session, and uses the code of a link from `swarm ui` if there is none. */
async function enter() {
  const code = location.hash.startsWith(LINK_PREFIX) ? location.hash.slice(LINK_PREFIX.length) : "";
  if (code) history.replaceState(null, "", location.pathname + location.search);
  followingLink.value = code !== "";
  await checkSession();
  if (code && !session.value?.Authenticated) {
    await logIn(code).catch((error: unknown) => (loginNotice.value = errorMessage(error)));
  }
  followingLink.value = false;
}

/** A link is logging the user in, so the login page would only flash. */
export const followingLink = signal(false);

export function startSession() {
  void enter();
  addEventListener("hashchange", () => {
    if (location.hash.startsWith(LINK_PREFIX)) void enter();
  });
  // Another tab has logged in or out.
  addEventListener("storage", ({ key }) => {
    if (key === KEY_NAME) void checkSession();
  });
  rejections.subscribe((count) => {
    if (count > 0) void checkSession();
  });
}

import { useEffect, useState } from "preact/hooks";
import { Button, CommandLine, Notice } from "../components";
import { Brand, ThemeSwitch } from "../layout/sidebar";
import { errorMessage } from "../lib/format";
import { logIn, loginNotice, session } from "../state/session";

export function LoginPage() {
  useEffect(() => {
    document.title = "Log in · swarm";
  }, []);
  return (
    <main class="login">
      <Brand />
      <div class="card column">
        <h1>Log in</h1>
        {loginNotice.value && <Notice tone="info">{loginNotice.value}</Notice>}
        {session.value?.Login === "link" ? (
          <>
            <p class="muted">Each link works once. Run this command for a new one:</p>
            <CommandLine command={["swarm", "ui"]} />
          </>
        ) : (
          <TokenForm />
        )}
      </div>
      <ThemeSwitch />
    </main>
  );
}

const focus = (input: HTMLInputElement | null) => input?.focus();

function TokenForm() {
  const [token, setToken] = useState("");
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const submit = (event: Event) => {
    event.preventDefault();
    if (busy) return;
    setBusy(true);
    setError("");
    logIn(token.trim())
      .catch((failure: unknown) => setError(errorMessage(failure)))
      .finally(() => setBusy(false));
  };
  return (
    <form class="column" onSubmit={submit}>
      <label class="field">
        <span>Access token</span>
        <input
          ref={focus}
          type="password"
          required
          autocomplete="off"
          value={token}
          onInput={(event) => setToken(event.currentTarget.value)}
        />
      </label>
      {error && <Notice tone="bad">{error}</Notice>}
      <Button type="submit" variant="primary" aria-busy={busy}>
        Log in
      </Button>
      <div class="field">
        <span class="muted">No token yet? Create one on a manager:</span>
        <CommandLine command={["swarm", "token", "create", "--expires", "30d", "dashboard"]} />
      </div>
    </form>
  );
}

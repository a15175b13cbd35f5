import { LogOut, Monitor, Moon, Sun } from "lucide-preact";
import { Button, closeDialog, toast } from "../components";
import { count, errorMessage } from "../lib/format";
import { href } from "../lib/url";
import { theme } from "../state/display";
import { pathname } from "../state/router";
import { logOut, session } from "../state/session";
import { unmutedProblems } from "../state/store";
import { SECTIONS } from "./sections";

/** Views that belong to the section of another name. */
const PARENTS = new Map([
  ["deploy", "stacks"],
  ["problems", ""],
]);

export function Brand() {
  return (
    <span class="brand">
      <img src="/ui/favicon.svg" alt="" width={26} height={26} />
      swarm
    </span>
  );
}

export function Sidebar() {
  const segment = pathname.value.split("/")[2] ?? "";
  const current = PARENTS.get(segment) ?? segment;
  const [worst] = unmutedProblems.value;
  return (
    <div class="sidebar">
      <Brand />
      <nav aria-label="Main">
        {SECTIONS.map(([heading, sections]) => (
          <div key={heading}>
            {heading && <p>{heading}</p>}
            {sections.map(({ label, path, icon: Icon }) => (
              <a
                key={path}
                href={href([path])}
                aria-current={path === current ? "page" : undefined}
                onClick={closeDialog}
              >
                <Icon size={16} aria-hidden />
                {label}
                {path === "" && worst && (
                  <span class={`badge tone-${worst.Status.Tone}`} aria-hidden>
                    {count(unmutedProblems.value.length)}
                  </span>
                )}
              </a>
            ))}
          </div>
        ))}
      </nav>
      <Account />
    </div>
  );
}

function Account() {
  if (!session.value?.Authenticated) return null;
  const { Name, Context, ReadOnly, Stacks, Login, Version } = session.value;
  const access = [ReadOnly && "Read-only", Stacks && `Stack ${Stacks.join(", ")}`].filter(Boolean).join(" · ");
  const leave = () => void logOut().catch((error: unknown) => toast(`Cannot log out: ${errorMessage(error)}`, "bad"));
  return (
    <div class="account">
      <div title={Version && `swarm ${Version}`}>
        <strong>{Name || Context || "Administrator"}</strong>
        <span class="muted">{access || "Full access"}</span>
      </div>
      {Login !== "none" && (
        <Button variant="ghost" icon={LogOut} aria-label="Log out" title="Log out" onClick={leave} />
      )}
    </div>
  );
}

const THEMES = [
  ["light", "Light theme", Sun],
  ["dark", "Dark theme", Moon],
  ["system", "System theme", Monitor],
] as const;

export function ThemeSwitch() {
  return (
    <div class="theme-switch" role="group" aria-label="Theme">
      {THEMES.map(([name, label, Icon]) => (
        <button
          key={name}
          type="button"
          aria-label={label}
          title={label}
          aria-pressed={theme.value === name}
          onClick={() => (theme.value = name)}
        >
          <Icon size={15} aria-hidden />
        </button>
      ))}
    </div>
  );
}

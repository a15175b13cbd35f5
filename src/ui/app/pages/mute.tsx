// Muting a problem for a time, and ending its mutes.
import { useState } from "preact/hooks";
import { api } from "../api/client";
import type { Problem } from "../api/types";
import { ActionButton, ActionDialog, Loaded } from "../components";
import { plural } from "../lib/format";
import { useResource } from "../state/resource";

/** The targets of a mute that cover the problem, the narrowest first. */
const muteTargets = ({ Kind, Name, Code }: Problem) => [`${Kind}/${Name}/${Code}`, `${Kind}/${Name}`, Name] as const;

interface Props {
  problem: Problem;
}

const HOURS = [1, 4, 24, 7 * 24, 30 * 24];

export function Mute({ problem }: Props) {
  return (
    <ActionButton label="Mute" small need="cluster write">
      <MuteDialog problem={problem} />
    </ActionButton>
  );
}

function MuteDialog({ problem }: Props) {
  const [hours, setHours] = useState(1);
  const [Target] = muteTargets(problem);
  return (
    <ActionDialog
      title={`Mute this problem of ${problem.Name}`}
      command={["swarm", "status", "mute", "--for", `${hours}h`, Target]}
      confirm="Mute"
      run={() => api.post("/swarm/status/mute", { body: { Target, Duration: hours * 3600e9 } })}
      done={`Muted ${Target}`}
    >
      <p>A muted problem is not counted and sends no notifications. This applies to all users.</p>
      <label class="field">
        <span>Duration</span>
        <select value={hours} onChange={(event) => setHours(Number(event.currentTarget.value))}>
          {HOURS.map((value) => (
            <option value={value}>{value < 24 ? plural(value, "hour") : plural(value / 24, "day")}</option>
          ))}
        </select>
      </label>
    </ActionDialog>
  );
}

export function Unmute({ problem }: Props) {
  return (
    <ActionButton label="Unmute" small need="cluster write">
      <UnmuteDialog problem={problem} />
    </ActionButton>
  );
}

/** A mute is removed by its own target, which may be the whole object, and several may cover one problem. */
function UnmuteDialog({ problem }: Props) {
  const status = useResource<{ Mutes: { Target: string }[] }>("/swarm/status");
  const targets = muteTargets(problem).filter((target) => status.data?.Mutes.some(({ Target }) => Target === target));
  const unmute = async () => {
    for (const Target of targets) await api.post("/swarm/status/unmute", { body: { Target } });
  };
  return (
    <ActionDialog
      title={`Unmute ${problem.Name}`}
      command={["swarm", "status", "unmute", targets[0] ?? "TARGET"]}
      confirm="Unmute"
      disabled={targets.length === 0}
      run={unmute}
      done={`Unmuted ${problem.Name}`}
    >
      <Loaded resource={status}>
        {() => (
          <p>{targets.length > 0 ? `This ends the mute of ${targets.join(" and of ")}.` : "It is no longer muted."}</p>
        )}
      </Loaded>
    </ActionDialog>
  );
}

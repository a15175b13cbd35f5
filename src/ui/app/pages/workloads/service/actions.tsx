// What can be done to a service.
import { ChevronsUp, Play, RotateCw, Scaling, Trash2, Undo2 } from "lucide-preact";
import { useState } from "preact/hooks";
import { api, path, request } from "../../../api/client";
import type { Service } from "../../../api/types";
import { ActionButton, ActionDialog, Notice } from "../../../components";
import { count, plural } from "../../../lib/format";
import { href } from "../../../lib/url";
import { navigate } from "../../../state/router";
import { Preview } from "../diff/plan";
import type { DryRun, ServiceDetails, ServiceRevision } from "../types";
import { editService, restart, retryConflicts, scale, type Edit } from "./spec";

interface Props {
  service: Service;
}

export function update(id: string, edit: Edit, dryRun = false) {
  return retryConflicts(async () => {
    const { version, body } = editService(await (await request("GET", path`/services/${id}`)).text(), edit);
    return api.post<DryRun>(path`/services/${id}/update`, { query: { version, dryRun }, json: body });
  });
}

/** Fails if the spec is no longer the one that the user saw: "the previous version" would then be another. */
function rollBack({ ID, Name, Revision }: Service, to: number | undefined, dryRun = false) {
  return retryConflicts(async () => {
    const { Version, Spec } = await api.get<ServiceDetails>(path`/services/${ID}`);
    const [current] = await api.get<ServiceRevision[]>(path`/services/${ID}/history`);
    if (current?.Revision !== Revision) throw new Error(`${Name} has changed since this dialog opened: open it again`);
    const query = { version: Version.Index, rollback: "previous", to: to ?? "good", dryRun };
    return api.post<DryRun>(path`/services/${ID}/update`, { query, body: Spec });
  });
}

export function Scale({ service }: Props) {
  return (
    <ActionButton label="Scale" icon={Scaling} need={{ stack: service.Stack }}>
      <ScaleDialog service={service} />
    </ActionButton>
  );
}

function ScaleDialog({ service: { ID, Name, Desired, Autoscale } }: Props) {
  const [text, setText] = useState(String(Desired));
  const replicas = /^\d{1,9}$/.test(text) ? Number(text) : undefined;
  const edit = scale(replicas ?? Desired);
  return (
    <ActionDialog
      title={`Scale ${Name}`}
      command={["swarm", "service", "scale", `${Name}=${replicas ?? "REPLICAS"}`]}
      confirm="Scale"
      destructive={replicas === 0}
      disabled={replicas === undefined}
      run={() => update(ID, edit)}
      done={`Scaled ${Name} to ${count(replicas ?? 0)}`}
    >
      <label class="field">
        <span>Replicas</span>
        <input type="number" min={0} required autofocus value={text} onInput={(e) => setText(e.currentTarget.value)} />
      </label>
      {Autoscale && (
        <Notice tone="info">
          The autoscaler continues from this count, between {Autoscale.Min} and {Autoscale.Max}.
        </Notice>
      )}
      {replicas !== undefined && replicas !== Desired && (
        <Preview input={replicas} dryRun={() => update(ID, edit, true)} />
      )}
    </ActionDialog>
  );
}

export function Restart({ service: { ID, Name, Stack, UpdateStatus } }: Props) {
  return (
    <ActionButton label="Restart" icon={RotateCw} need={{ stack: Stack }}>
      <ActionDialog
        title={`Restart ${Name}`}
        command={["swarm", "service", "update", "--force", Name]}
        confirm="Restart"
        destructive
        run={() => update(ID, restart)}
        done={`Restarting ${Name}`}
      >
        <p>Every task is replaced, in the batches and the order of a rolling update.</p>
        {UpdateStatus?.Canary && <Notice tone="warn">This ends the canary: all tasks get the new version.</Notice>}
        <Preview dryRun={() => update(ID, restart, true)} />
      </ActionDialog>
    </ActionButton>
  );
}

export function RollBack({ service, to, unavailable }: Props & { to?: number; unavailable?: string }) {
  const { Name, Stack } = service;
  const target = to === undefined ? "" : ` to revision ${to}`;
  return (
    <ActionButton label={`Roll back${target}`} icon={Undo2} need={{ stack: Stack }} unavailable={unavailable}>
      <ActionDialog
        title={`Roll back ${Name}${target}`}
        command={["swarm", "service", "rollback", ...(to === undefined ? [] : ["--to", String(to)]), Name]}
        confirm="Roll back"
        destructive
        wide
        run={() => rollBack(service, to)}
        done={`Rolling back ${Name}`}
      >
        <p>The service returns to an earlier spec, with its secrets and configs. Data in volumes is not changed.</p>
        <Preview dryRun={() => rollBack(service, to, true)} />
      </ActionDialog>
    </ActionButton>
  );
}

export function Promote({ service: { ID, Name, Stack } }: Props) {
  const promote = (dryRun: boolean) => api.post<DryRun>(path`/services/${ID}/promote`, { query: { dryRun } });
  return (
    <ActionButton label="Promote" icon={ChevronsUp} variant="primary" need={{ stack: Stack }}>
      <ActionDialog
        title={`Promote ${Name}`}
        command={["swarm", "service", "promote", Name]}
        confirm="Promote"
        run={() => promote(false)}
        done={`Promoted ${Name}`}
      >
        <p>The update continues with the remaining tasks.</p>
        <Preview dryRun={() => promote(true)} />
      </ActionDialog>
    </ActionButton>
  );
}

export function RunNow({ service, small }: Props & { small?: boolean }) {
  const { ID, Name, Stack, Schedule, ScheduleStatus } = service;
  const isActive = !!ScheduleStatus?.Active.length;
  const replaces = isActive && Schedule?.Overlap === "replace";
  const unavailable =
    isActive && Schedule?.Overlap === "forbid" ? "A run is active, and runs may not overlap" : undefined;
  return (
    <ActionButton label="Run now" icon={Play} small={small} need={{ stack: Stack }} unavailable={unavailable}>
      <ActionDialog
        title={`Run ${Name} now`}
        command={["swarm", "service", "run", Name]}
        confirm="Run now"
        destructive={replaces}
        run={() => api.post(path`/services/${ID}/run`)}
        done={`Started ${Name}`}
      >
        <p>
          {Schedule ? "This starts an extra run. The next scheduled one stays as it is." : "This runs the job again."}
        </p>
        {replaces && <Notice tone="warn">The active run is stopped first.</Notice>}
      </ActionDialog>
    </ActionButton>
  );
}

export function Remove({ service: { ID, Name, Stack, Up } }: Props) {
  const remove = async () => {
    await api.delete(path`/services/${ID}`);
    navigate(href(["services"]));
  };
  return (
    <ActionButton label="Remove" icon={Trash2} need={{ stack: Stack }}>
      <ActionDialog
        title={`Remove ${Name}`}
        command={["swarm", "service", "rm", Name]}
        confirm="Remove"
        destructive
        run={remove}
        done={`Removed ${Name}`}
      >
        <p>This stops {plural(Up, "running task")} and deletes the service with its history and logs. Volumes stay.</p>
      </ActionDialog>
    </ActionButton>
  );
}

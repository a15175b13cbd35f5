// What can be done to a service.
import { ChevronsUp, Play, RotateCw, Scaling, Square, Trash2, Undo2 } from "lucide-preact";
import { useState } from "preact/hooks";
import { api, path, request } from "../../../api/client";
import type { DryRun, Service } from "../../../api/types";
import { ActionButton, Notice } from "../../../components";
import { count, plural } from "../../../lib/format";
import { href } from "../../../lib/url";
import { navigate } from "../../../state/router";
import { DryRunDialog } from "../diff/dry-run-dialog";
import type { ServiceDetails, ServiceRevision } from "../types";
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
    <ActionButton
      label="Scale"
      icon={Scaling}
      need={{ stack: service.Stack }}
      unavailable={service.Stopped ? "The service is stopped" : undefined}
    >
      <ScaleDialog service={service} />
    </ActionButton>
  );
}

function ScaleDialog({ service: { ID, Name, Desired, Autoscale } }: Props) {
  const [text, setText] = useState(String(Desired));
  const replicas = /^\d{1,9}$/.test(text) ? Number(text) : undefined;
  const edit = scale(replicas ?? Desired);
  return (
    <DryRunDialog
      title={`Scale ${Name}`}
      command={["swarm", "service", "scale", `${Name}=${replicas ?? "REPLICAS"}`]}
      confirm="Scale"
      destructive={replicas === 0}
      disabled={replicas === undefined}
      input={text}
      request={(dryRun) => update(ID, edit, dryRun)}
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
    </DryRunDialog>
  );
}

export function Restart({ service: { ID, Name, Stack, UpdateStatus } }: Props) {
  return (
    <ActionButton label="Restart" icon={RotateCw} need={{ stack: Stack }}>
      <DryRunDialog
        title={`Restart ${Name}`}
        command={["swarm", "service", "update", "--force", Name]}
        confirm="Restart"
        destructive
        request={(dryRun) => update(ID, restart, dryRun)}
        done={`Restarting ${Name}`}
      >
        <p>Every task is replaced, in the batches and the order of a rolling update.</p>
        {UpdateStatus?.Canary && <Notice tone="warn">This ends the canary: all tasks get the new version.</Notice>}
      </DryRunDialog>
    </ActionButton>
  );
}

export function RollBack({ service, to, unavailable }: Props & { to?: number; unavailable?: string }) {
  const { Name, Stack } = service;
  const target = to === undefined ? "" : ` to revision ${to}`;
  return (
    <ActionButton label={`Roll back${target}`} icon={Undo2} need={{ stack: Stack }} unavailable={unavailable}>
      <DryRunDialog
        title={`Roll back ${Name}${target}`}
        command={["swarm", "service", "rollback", ...(to === undefined ? [] : ["--to", String(to)]), Name]}
        confirm="Roll back"
        destructive
        request={(dryRun) => rollBack(service, to, dryRun)}
        done={`Rolling back ${Name}`}
      >
        <p>The service returns to an earlier spec, with its secrets and configs. Data in volumes is not changed.</p>
      </DryRunDialog>
    </ActionButton>
  );
}

export function Promote({ service: { ID, Name, Stack } }: Props) {
  const promote = (dryRun: boolean) => api.post<DryRun>(path`/services/${ID}/promote`, { query: { dryRun } });
  return (
    <ActionButton label="Promote" icon={ChevronsUp} variant="primary" need={{ stack: Stack }}>
      <DryRunDialog
        title={`Promote ${Name}`}
        command={["swarm", "service", "promote", Name]}
        confirm="Promote"
        request={promote}
        done={`Promoted ${Name}`}
      >
        <p>The update continues with the remaining tasks.</p>
      </DryRunDialog>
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
      <DryRunDialog
        title={`Run ${Name} now`}
        command={["swarm", "service", "run", Name]}
        confirm="Run now"
        destructive={replaces}
        request={(dryRun) => api.post(path`/services/${ID}/run`, { query: { dryRun } })}
        done={`Started ${Name}`}
      >
        <p>
          {Schedule ? "This starts an extra run. The next scheduled one stays as it is." : "This runs the job again."}
        </p>
        {replaces && <Notice tone="warn">The active run is stopped first.</Notice>}
      </DryRunDialog>
    </ActionButton>
  );
}

export function StopOrStart({ service: { ID, Name, Stack, Stopped } }: Props) {
  if (!Stack) return null;
  const [label, verb] = Stopped ? ["Start", "start"] : ["Stop", "stop"];
  return (
    <ActionButton
      label={label}
      icon={Stopped ? Play : Square}
      variant={Stopped ? "primary" : "default"}
      need={{ stack: Stack }}
    >
      <DryRunDialog
        title={`${label} ${Name}`}
        command={["swarm", "compose", "-p", Stack, verb, Name.replace(`${Stack}_`, "")]}
        confirm={label}
        destructive={!Stopped}
        request={(dryRun) => api.post(path`/services/${ID}/${verb}`, { query: { dryRun } })}
        done={`${Stopped ? "Starting" : "Stopping"} ${Name}`}
      >
        <p>A stopped service keeps its settings, its number of replicas and its named volumes.</p>
      </DryRunDialog>
    </ActionButton>
  );
}

export function Remove({ service: { ID, Name, Stack, Up } }: Props) {
  return (
    <ActionButton label="Remove" icon={Trash2} need={{ stack: Stack }}>
      <DryRunDialog
        title={`Remove ${Name}`}
        command={["swarm", "service", "rm", Name]}
        confirm="Remove"
        destructive
        request={(dryRun) => api.delete(path`/services/${ID}`, { query: { dryRun } })}
        onDone={() => navigate(href(["services"]))}
        done={`Removed ${Name}`}
      >
        <p>This stops {plural(Up, "running task")} and deletes the service with its history and logs.</p>
      </DryRunDialog>
    </ActionButton>
  );
}

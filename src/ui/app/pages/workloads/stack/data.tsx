// Where a stack's data is, and what protects it.
import { HardDrive } from "lucide-preact";
import { api, path } from "../../../api/client";
import type { Requested, Volume } from "../../../api/types";
import { ActionButton, Card, Item, NodeLink, Notice } from "../../../components";
import { sortBy } from "../../../lib/list";
import { volumes } from "../../../state/store";
import { MissingBackups } from "../backups";
import { PreviewDialog } from "../diff/dry-run-dialog";
import { MoveDialog, VolumeAction } from "../volume/actions";
import { BackupState, StandbyState, VolumeState } from "../volume/cells";

export const volumesOf = (stack: string): Volume[] =>
  sortBy(
    volumes.all.filter(({ Stack }) => Stack === stack),
    ({ Name }) => Name,
  );

function BackUp({ stack }: { stack: string }) {
  const request = (dryRun: boolean) => api.post<Requested[]>(path`/stacks/${stack}/backup`, { query: { dryRun } });
  const show = (all: Requested[]) => (
    <Notice tone="info">
      {all.map(({ Volume, Target }) => (
        <div>
          {Volume || "The cluster's state"} goes to {Target}.
        </div>
      ))}
    </Notice>
  );
  return (
    <ActionButton label="Back up now" small need="full">
      <PreviewDialog
        title={`Back up ${stack}`}
        command={["swarm", "stack", "backup", stack]}
        confirm="Back up"
        plan={() => request(true)}
        show={show}
        run={() => request(false)}
        done={`Requested a backup of ${stack}`}
      />
    </ActionButton>
  );
}

function VolumeItem({ volume }: { volume: Volume }) {
  const { Name, NodeID, Status, Protection } = volume;
  return (
    <Item icon={HardDrive} tone={Status.Tone} name={<strong>{Name}</strong>} aside={<VolumeAction volume={volume} />}>
      <span class="data-facts">
        <span>Host</span>
        <span>
          <NodeLink id={NodeID} /> <VolumeState volume={volume} />
        </span>
        {Protection && (
          <>
            <span>Backup</span>
            <span>
              <BackupState volume={volume} />
            </span>
            <span>Standby</span>
            <span>
              <StandbyState volume={volume} />
            </span>
          </>
        )}
      </span>
    </Item>
  );
}

export function DataCard({ stack }: { stack: string }) {
  const own = volumesOf(stack);
  const actions = own.length > 0 && (
    <>
      {own.some(({ Protection }) => Protection?.IsBackedUp) && <BackUp stack={stack} />}
      {own.length > 1 && (
        <ActionButton label="Move all" small need="full">
          <MoveDialog kind="stack" name={stack} />
        </ActionButton>
      )}
    </>
  );
  return (
    <Card flush title="Data" actions={actions}>
      {own.length === 0 && <p class="card-note">It has no named volume that binds it to a host.</p>}
      <ul class="items" aria-label="Data">
        {own.map((volume) => (
          <VolumeItem key={volume.Name} volume={volume} />
        ))}
      </ul>
      <MissingBackups stack={stack} except={own.map(({ Name }) => Name)} />
    </Card>
  );
}

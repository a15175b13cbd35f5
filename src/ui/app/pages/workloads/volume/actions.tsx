// What can be done to a volume, and to a copy of one in the trash.
import { useState } from "preact/hooks";
import { api, path } from "../../../api/client";
import type { StandbyGroup, StartedMove, StartedRestore, TrashEntry, Volume } from "../../../api/types";
import { ActionButton, Notice } from "../../../components";
import { bytes, dateTime } from "../../../lib/format";
import { sortBy } from "../../../lib/list";
import { nodeName, nodes } from "../../../state/store";
import { DryRunDialog, PreviewDialog } from "../diff/dry-run-dialog";
import { Warnings } from "../diff/plan";

function MovePlan({ plan: { Node, Volumes, Restarts } }: { plan: StartedMove }) {
  if (Volumes.length === 0) return <Notice tone="neutral">The data is on {Node} already.</Notice>;
  return (
    <Notice tone="info" title={`To ${Node}:`}>
      {Volumes.map(({ Name, Size }) => `${Name} (${bytes(Size)})`).join(", ")}.
      {Restarts.length > 0 && <div>These stop for the last pass, and start there: {Restarts.join(", ")}.</div>}
    </Notice>
  );
}

/** Moves one volume, or all volumes of a stack. */
export function MoveDialog({ kind, name }: { kind: "volume" | "stack"; name: string }) {
  const [target, setTarget] = useState("");
  const route = kind === "volume" ? path`/cluster-volumes/${name}/move` : path`/stacks/${name}/move`;
  return (
    <PreviewDialog
      title={`Move ${name}`}
      command={["swarm", kind, "move", name, ...(target ? [nodeName(target)] : [])]}
      confirm="Move"
      destructive
      input={target}
      plan={() => api.post<StartedMove>(route, { query: { node: target, dryRun: true } })}
      show={(plan) => <MovePlan plan={plan} />}
      run={(plan) => api.post(route, { query: { node: plan.NodeID } })}
      done={`Moving ${name}`}
    >
      <p>The data is copied while the tasks run, and the old copy stays where it is.</p>
      <label class="field">
        <span>Target node</span>
        <select value={target} onChange={(event) => setTarget(event.currentTarget.value)}>
          <option value="">Any suitable node</option>
          {sortBy(nodes.all, (node) => node.Name).map((node) => (
            <option value={node.ID}>{node.Name}</option>
          ))}
        </select>
      </label>
    </PreviewDialog>
  );
}

function PromoteDialog({ volume: { Name, Node } }: { volume: Volume }) {
  const [hostIsOff, setHostIsOff] = useState(false);
  const route = path`/cluster-volumes/${Name}/promote`;
  const show = (group: StandbyGroup) => (
    <>
      <Notice tone="warn">
        {group.Effects?.map((effect) => (
          <div>{effect}</div>
        ))}
      </Notice>
      <Warnings of={group} />
    </>
  );
  return (
    <PreviewDialog
      title={`Promote the standby of ${Name}`}
      command={["swarm", "volume", "promote", ...(hostIsOff ? ["--host-is-off"] : []), Name]}
      confirm="Promote"
      destructive
      input={String(hostIsOff)}
      plan={() => api.post<StandbyGroup>(route, { query: { check: true, hostIsOff }, isPlan: true })}
      show={show}
      // Names the copy that the user has agreed to, in case the cluster has promoted it meanwhile.
      run={(group) => api.post(route, { query: { node: group.Copy?.NodeID, hostIsOff } })}
      done={`Promoting the standby of ${Name}`}
    >
      <label class="check">
        <input type="checkbox" checked={hostIsOff} onChange={() => setHostIsOff(!hostIsOff)} />I have made sure that{" "}
        {Node} is switched off
      </label>
    </PreviewDialog>
  );
}

/** The one action that suits the volume's state. */
export function VolumeAction({ volume }: { volume: Volume }) {
  const { Name, NodeID, Node, Move, Protection } = volume;
  // A restore and a promotion use the same record.
  if (Move && (Move.Snapshot !== null || Move.IsPromotion)) return null;
  if (Move) {
    return (
      <ActionButton label="Cancel move" small need="full">
        <DryRunDialog
          title={`Cancel the move of ${Name}`}
          command={["swarm", "volume", "move", "--cancel", Name]}
          confirm="Cancel move"
          destructive
          request={(dryRun) => api.delete(path`/cluster-volumes/${Name}/move`, { query: { dryRun } })}
          done={`Cancelled the move of ${Name}`}
        >
          <p>
            The volume and its tasks stay on {Node}. The partial copy on {Move.Node} is deleted.
          </p>
        </DryRunDialog>
      </ActionButton>
    );
  }
  if (Protection?.CanPromote) {
    return (
      <ActionButton label="Promote" small variant="primary" need="full">
        <PromoteDialog volume={volume} />
      </ActionButton>
    );
  }
  if (volume.Removed) return null;
  if (nodes.get(NodeID)?.State === "ready") {
    return (
      <ActionButton label="Move" small need="full">
        <MoveDialog kind="volume" name={Name} />
      </ActionButton>
    );
  }
  return (
    <ActionButton label="Release" small need="full">
      <DryRunDialog
        title={`Release ${Name}`}
        command={["swarm", "volume", "release", Name]}
        confirm="Release"
        destructive
        request={(dryRun) => api.post(path`/cluster-volumes/${Name}/release`, { query: { node: NodeID, dryRun } })}
        done={`Released ${Name}`}
      >
        <Notice tone="warn" title={`This abandons the data on ${Node ?? ""}.`}>
          Tasks that wait for the volume start on any node, with an empty volume or an old copy. Do this only if the
          node is gone for good.
        </Notice>
      </DryRunDialog>
    </ActionButton>
  );
}

/** Removes one copy of a volume that no service needs. */
export function RemoveCopy({ name, node, onDone }: { name: string; node: string; onDone: () => void }) {
  const route = path`/cluster-volumes/${name}/copy`;
  return (
    <ActionButton label="Remove" small need="full">
      <DryRunDialog
        title={`Remove ${name} from ${nodeName(node)}`}
        command={["swarm", "volume", "rm", "--node", nodeName(node), name]}
        confirm="Remove"
        destructive
        request={(dryRun) => api.delete(route, { query: { node, dryRun } })}
        onDone={onDone}
        done={`Removed ${name}`}
      />
    </ActionButton>
  );
}

function UndeletePlan({ plan }: { plan: StartedRestore[] }) {
  return (
    <>
      {plan.map(({ Name, Node, Snapshot, KeptAs }) => (
        <Notice key={Name} tone={KeptAs ? "warn" : "info"}>
          {Name} gets the data of {dateTime(Snapshot.Time)} on {Node}.
          {KeptAs && " The services that use it restart, and the data that it has now goes to the trash."}
        </Notice>
      ))}
      <Warnings of={plan[0]} />
    </>
  );
}

export function Undelete({ entry: { ID, Volume } }: { entry: TrashEntry }) {
  const request = (dryRun: boolean) => api.post<StartedRestore[]>("/trash/undelete", { query: { name: ID, dryRun } });
  return (
    <ActionButton label="Undelete" small need="full">
      <PreviewDialog
        title={`Undelete ${Volume}`}
        command={["swarm", "volume", "undelete", ID]}
        confirm="Undelete"
        destructive
        plan={() => request(true)}
        show={(plan) => <UndeletePlan plan={plan} />}
        run={() => request(false)}
        done={`Undeleting ${Volume}`}
      />
    </ActionButton>
  );
}

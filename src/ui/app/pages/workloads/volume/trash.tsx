// The copies of volumes that the nodes have set aside.
import { Trash2 } from "lucide-preact";
import type { Trash, TrashEntry, TrashReason } from "../../../api/types";
import { Ago, Item } from "../../../components";
import { bytes } from "../../../lib/format";
import { useResource, type Resource } from "../../../state/resource";
import { whyNot } from "../../../state/session";
import { auditVersion, volumes } from "../../../state/store";
import { Undelete } from "./actions";

/** The others belong to checkpoints and to deploys that are under way. */
const REASONS: Partial<Record<TrashReason, string>> = {
  removed: "Removed",
  replaced: "Replaced",
  "given-up": "Given up",
};

/** Every node measures its trash for this, so it is asked again only after somebody has changed something. */
export function useTrash(): Resource<Trash> {
  const version = [auditVersion.value, ...volumes.all.map(({ Status }) => Status.Label)].join();
  return useResource<Trash>(whyNot("cluster read") ? undefined : "/trash", { version });
}

/** Newest first. */
export const undeletable = (trash: Trash | undefined): TrashEntry[] =>
  trash?.Entries.filter(({ Reason }) => Reason in REASONS).reverse() ?? [];

export function TrashItem({ entry }: { entry: TrashEntry }) {
  const { Volume, Node, Reason, Time, Expires, Size } = entry;
  return (
    <Item icon={Trash2} tone="neutral" name={<strong>{Volume}</strong>} aside={<Undelete entry={entry} />}>
      {REASONS[Reason]} <Ago time={Time} /> on {Node}, {bytes(Size)}.{" "}
      {Expires && (
        <>
          It is deleted <Ago time={Expires} />.
        </>
      )}
    </Item>
  );
}

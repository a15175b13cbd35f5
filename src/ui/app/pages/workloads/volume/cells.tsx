// The state of a volume, of its backup and of its standby, for a table or a list.
import { path } from "../../../api/client";
import type { ClusterVolume, Volume } from "../../../api/types";
import { Ago, None, StatusBadge } from "../../../components";
import { bytes } from "../../../lib/format";
import { useResource } from "../../../state/resource";
import { whyNot } from "../../../state/session";
import { Detailed } from "../common";

const PROGRESS_POLL_MS = 2000;

export function VolumeState({ volume: { Name, Status, Move } }: { volume: Volume }) {
  const url = Move && !whyNot("cluster read") ? path`/cluster-volumes/${Name}` : undefined;
  const copied = useResource<ClusterVolume>(url, { poll: PROGRESS_POLL_MS }).data?.Move?.CopiedBytes ?? -1;
  const progress =
    Move?.Phase === "cutover" ? "tasks stopped for the last pass" : copied >= 0 && `${bytes(copied)} copied`;
  return (
    <Detailed detail={[Status.Reason, Move && progress].filter(Boolean).join(": ")}>
      <StatusBadge status={Status} />
    </Detailed>
  );
}

export function BackupState({ volume: { Protection } }: { volume: Volume }) {
  if (!Protection) return <None />;
  const { Backup, BackedUpAt, VerifiedAt } = Protection;
  return (
    <Detailed detail={Backup.Reason}>
      <StatusBadge status={Backup} />{" "}
      {BackedUpAt && (
        <span class="muted">
          last good <Ago time={BackedUpAt} />,{" "}
          {VerifiedAt ? (
            <>
              verified <Ago time={VerifiedAt} />
            </>
          ) : (
            "not verified"
          )}
        </span>
      )}
    </Detailed>
  );
}

export function StandbyState({ volume: { Protection, StandbyNode } }: { volume: Volume }) {
  if (!Protection?.Standby) return Protection ? <span class="muted">none</span> : <None />;
  const { Standby, StandbyAt } = Protection;
  return (
    <Detailed detail={Standby.Reason}>
      <StatusBadge status={Standby} />{" "}
      {StandbyAt && (
        <span class="muted">
          on {StandbyNode}, copied <Ago time={StandbyAt} />
        </span>
      )}
    </Detailed>
  );
}

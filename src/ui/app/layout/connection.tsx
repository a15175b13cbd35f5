// Says whether what the page shows is current.
import { Button, Notice, StateBadge } from "../components";
import { clockTime, plural } from "../lib/format";
import { sortBy } from "../lib/list";
import type { Tone } from "../lib/tone";
import { session } from "../state/session";
import { cluster, nodeName } from "../state/store";
import { outage, reconnect } from "../state/stream";

function status(): { state: string; tone: Tone } {
  if (outage.value) return { state: "Offline", tone: "bad" };
  if (!cluster.value) return { state: "Connecting", tone: "neutral" };
  return cluster.value.Quorum ? { state: "Live", tone: "ok" } : { state: "No quorum", tone: "bad" };
}

export function ConnectionStatus() {
  return (
    <div class="connection" role="status" aria-label="Connection">
      {cluster.value && <span class="muted">{nodeName(cluster.value.NodeID)}</span>}
      <StateBadge {...status()} />
    </div>
  );
}

export function ConnectionBanner() {
  if (outage.value) {
    const retry = (
      <Button small onClick={reconnect}>
        Retry now
      </Button>
    );
    return (
      <div class="banner">
        <Notice tone="bad" title="Reconnecting." actions={retry}>
          This is the state of {clockTime(outage.value.since)}: {outage.value.reason}.
          <OtherManagers />
        </Notice>
      </div>
    );
  }
  if (!cluster.value || cluster.value.Quorum) return null;
  const { NodeID, Managers, Needed } = cluster.value;
  return (
    <div class="banner">
      <Notice tone="bad" title="No quorum.">
        {nodeName(NodeID)} cannot reach a leader, which needs {Needed} of {plural(Managers, "manager")}. This is its
        last known state, and changes will fail.
        <OtherManagers />
      </Notice>
    </div>
  );
}

const MAX_LINKS = 6;

/** `swarm ui` changes the manager by itself. On the TLS listener, only the user can. */
function OtherManagers() {
  const others = location.protocol === "https:" ? (session.value?.Managers ?? []).filter(({ Self }) => !Self) : [];
  if (others.length === 0) return null;
  const url = (address: string) => {
    const target = new URL(location.href);
    target.hostname = address.includes(":") ? `[${address}]` : address;
    return target.href;
  };
  return (
    <span class="row">
      Open this page on another manager:
      {sortBy(others, ({ Name }) => Name)
        .slice(0, MAX_LINKS)
        .map(({ Name, Address }) => (
          <a key={Address} href={url(Address)}>
            {Name}
          </a>
        ))}
    </span>
  );
}

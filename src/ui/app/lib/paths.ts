// The overlay's path from one node to another, in words.
import type { Peer } from "../api/types";

export function describePath(peer: Peer, peers: Peer[]): string {
  if (peer.Silent) return "No path";
  const relay = peers.find(({ NodeID }) => NodeID === peer.Relay);
  const kind = relay ? `Relayed by ${relay.Name}` : peer.Routed ? "Routed" : "Direct";
  const ms = peer.RoundTrip === undefined ? undefined : Math.round(peer.RoundTrip / 1e6);
  const roundTrip = ms === undefined ? "" : `${ms || "<1"} ms`;
  return [kind, roundTrip, peer.PathMTU ? `MTU ${peer.PathMTU}` : ""].filter(Boolean).join(", ");
}

// What the loss of a host would mean. It is a dry run on the manager, so it is repeated only after a change.
import { RotateCw } from "lucide-preact";
import type { LossEffect, LossForecast, LossOutcome, Task, Tone } from "../api/types";
import { Badge, Button, Card, Loading, Notice } from "../components";
import { errorMessage } from "../lib/format";
import { withQuery, type Query } from "../lib/url";
import { useResource } from "../state/resource";
import { nodes, volumes } from "../state/store";

const OUTCOMES: Record<LossOutcome, [string, Tone]> = {
  "no-quorum": ["No quorum", "bad"],
  "data-lost": ["Data lost", "bad"],
  down: ["Down", "bad"],
  "cut-off": ["Cut off", "bad"],
  unknown: ["Unknown", "warn"],
  degraded: ["Degraded", "warn"],
  restarts: ["Restarts", "info"],
  survives: ["Survives", "ok"],
};

function Effect({ effect: { Outcome, Kind, Name, Message, Remedy } }: { effect: LossEffect }) {
  const [label, tone] = OUTCOMES[Outcome];
  return (
    <div>
      <Badge tone={tone}>{label}</Badge> {`${Kind} ${Name}: ${Message}`}
      {Remedy && <div class="muted">Remedy: {Remedy}</div>}
    </div>
  );
}

interface LossProps {
  title: string;
  /** Selects one `node`, or the hosts of one `stack`. */
  query: Query;
  /** The forecast is repeated when these change. */
  tasks: readonly Task[];
}

export function LossCard({ title, query, tasks }: LossProps) {
  const version = [
    ...nodes.all.map(({ State, Availability }) => `${State} ${Availability}`),
    ...tasks.filter(({ Up }) => Up).map(({ ID }) => ID),
    ...volumes.all.map(({ NodeID, StandbyNode, Protection }) => [NodeID, StandbyNode, Protection?.BackedUpAt]),
  ].join();
  const { data, error, reload } = useResource<LossForecast[]>(withQuery("/loss-plan", query), { version });
  const forecasts = error ? undefined : data?.filter(({ Effects }) => Effects.length > 0);
  const refresh = (
    <Button small icon={RotateCw} onClick={reload}>
      Refresh
    </Button>
  );
  return (
    <Card title={title} actions={refresh}>
      <div class="column">
        {error && <Notice tone="warn">{errorMessage(error)}</Notice>}
        {!error && !forecasts && <Loading rows={2} />}
        {forecasts?.length === 0 && <p class="muted">No service or data is affected.</p>}
        {forecasts?.map(({ NodeID, Node, Effects }) => (
          <div key={NodeID} class="forecast">
            {!query.node && <h3>{Node}</h3>}
            {Effects.map((effect) => (
              <Effect effect={effect} />
            ))}
          </div>
        ))}
      </div>
    </Card>
  );
}

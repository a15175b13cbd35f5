// What the loss of a node would mean. It is a dry run on the manager, so it is repeated only after a change.
import { RotateCw } from "lucide-preact";
import { Badge, Button, Card, Loading, Notice } from "../components";
import { errorMessage } from "../lib/format";
import { withQuery } from "../lib/url";
import { useResource } from "../state/resource";
import { nodes, tasksOfNode } from "../state/store";

const OUTCOMES = {
  "no-quorum": ["No quorum", "bad"],
  "data-lost": ["Data lost", "bad"],
  down: ["Down", "bad"],
  "cut-off": ["Cut off", "bad"],
  unknown: ["Unknown", "warn"],
  degraded: ["Degraded", "warn"],
  restarts: ["Restarts", "info"],
  survives: ["Survives", "ok"],
} as const;

interface Effect {
  Outcome: keyof typeof OUTCOMES;
  Kind: string;
  Name: string;
  Message: string;
  Remedy: string;
}

export function LossCard({ node }: { node: string }) {
  const states = nodes.all.map(({ State, Availability }) => `${State} ${Availability}`);
  const running = tasksOfNode(node).filter(({ Up }) => Up);
  const version = [...states, ...running.map(({ ID }) => ID)].join();
  const { data, error, reload } = useResource<{ Effects: Effect[] }[]>(withQuery("/loss-plan", { node }), { version });
  const effects = error ? undefined : data?.[0]?.Effects;
  return (
    <Card
      title="If this host is lost"
      actions={
        <Button small icon={RotateCw} onClick={reload}>
          Refresh
        </Button>
      }
    >
      <div class="column">
        {error && <Notice tone="warn">{errorMessage(error)}</Notice>}
        {!error && !effects && <Loading rows={2} />}
        {effects?.length === 0 && <p class="muted">No service or data is affected.</p>}
        {effects?.map(({ Outcome, Kind, Name, Message, Remedy }) => (
          <div>
            <Badge tone={OUTCOMES[Outcome][1]}>{OUTCOMES[Outcome][0]}</Badge> {`${Kind} ${Name}: ${Message}`}
            {Remedy && <div class="muted">Remedy: {Remedy}</div>}
          </div>
        ))}
      </div>
    </Card>
  );
}

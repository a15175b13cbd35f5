// Networks, and one network with its policy and the connections that policies denied.
import { Lock, Network as NetworkIcon, ShieldCheck } from "lucide-preact";
import { path } from "../../api/client";
import type { Network } from "../../api/types";
import {
  Badge,
  Card,
  CommandLine,
  Empty,
  Facts,
  Loaded,
  None,
  Notice,
  Page,
  SearchFilter,
  StackLink,
  Table,
  type Column,
} from "../../components";
import { count, duration } from "../../lib/format";
import { matches } from "../../lib/list";
import { href } from "../../lib/url";
import { useResource, useUsage } from "../../state/resource";
import { param } from "../../state/router";
import { whyNot } from "../../state/session";
import { networks, services } from "../../state/store";
import { ServiceTable } from "../services";
import { Detailed, inline, NotFound } from "./common";

const servicesOn = ({ ID }: Network) => services.all.filter((service) => service.Networks?.includes(ID));

function Traits({ network: { Ingress, Internal, Attachable, Policy, Reason } }: { network: Network }) {
  return (
    <span class="cell-actions">
      {Reason && <Badge tone="warn">pending</Badge>}
      {Policy && <Badge tone="info">policy</Badge>}
      {Ingress && <Badge>ingress</Badge>}
      {Internal && <Badge>internal</Badge>}
      {Attachable && <Badge>attachable</Badge>}
    </span>
  );
}

const COLUMNS: Column<Network>[] = [
  { title: "Name", sort: ({ Name }) => Name, cell: ({ Name }) => <a href={href(["networks", Name])}>{Name}</a> },
  {
    title: "Stack",
    hide: "narrow",
    sort: ({ Stack }) => Stack ?? "",
    cell: ({ Stack }) => (Stack ? <StackLink name={Stack} /> : <None />),
  },
  { title: "Driver", width: "110px", hide: "phone", sort: ({ Driver }) => Driver, cell: ({ Driver }) => Driver },
  { title: "Subnets", cell: ({ Subnets }) => (Subnets ? <span class="mono">{Subnets.join(", ")}</span> : <None />) },
  { title: "Services", width: "100px", hide: "phone", cell: (network) => count(servicesOn(network).length) },
  { title: "Properties", hide: "phone", cell: (network) => <Traits network={network} /> },
];

export function NetworksPage() {
  const empty = (
    <Empty
      icon={NetworkIcon}
      title="No networks"
      command={["swarm", "network", "create", "-d", "overlay", "backend"]}
    />
  );
  return (
    <Page title="Networks">
      <div class="toolbar">
        <SearchFilter label="Filter networks" />
      </div>
      <Card flush>
        <Table
          label="Networks"
          columns={COLUMNS}
          rows={networks.all.filter(({ Name, Driver, Subnets = [] }) => matches(param("q"), Name, Driver, ...Subnets))}
          rowKey={({ ID }) => ID}
          sort="name"
          empty={networks.all.length === 0 ? empty : undefined}
        />
      </Card>
    </Page>
  );
}

type Rule = NonNullable<NonNullable<Network["Policy"]>["Allow"]>[number];

const RULE_COLUMNS: Column<Rule>[] = [
  { title: "Allowed from", wrap: true, cell: ({ From }) => From?.join(", ") || "anywhere" },
  { title: "To", wrap: true, cell: ({ To }) => To?.join(", ") || "any service" },
  { title: "Ports", wrap: true, cell: ({ Ports }) => Ports?.join(", ") || "all" },
];

function Policy({ rules }: { rules: Rule[] }) {
  return (
    <Card flush title="Policy">
      <Table
        label="Policy"
        columns={RULE_COLUMNS}
        rows={rules}
        rowKey={(rule) => rules.indexOf(rule)}
        empty={<Empty icon={Lock} title="It allows nothing" />}
      />
      <p class="card-note">
        Other connections are denied, unless the policy of the service that they go to allows them.
      </p>
    </Card>
  );
}

export function NetworkPage({ name }: { name: string }) {
  const network = networks.find(name);
  const usage = useUsage();
  if (!network) return <NotFound kind="network" name={name} />;
  const { ID, Name, Driver, Stack, Subnets, Reason } = network;
  return (
    <Page title={Name} crumbs={[["Networks", href(["networks"])]]} badges={<Traits network={network} />}>
      {Reason && <Notice tone="warn">{Reason}</Notice>}
      <Card title="Details">
        <Facts
          items={[
            ["Driver", Driver],
            ["Subnets", inline(Subnets)],
            ["Stack", Stack && <StackLink name={Stack} />],
            ["ID", <span class="mono">{ID}</span>],
          ]}
        />
      </Card>
      {network.Policy && <Policy rules={network.Policy.Allow ?? []} />}
      {Driver === "overlay" && <DeniedFlows network={network} />}
      <Card flush title="Services">
        <ServiceTable rows={servicesOn(network)} usage={usage} empty={<Empty title="No service is attached" />} />
      </Card>
    </Page>
  );
}

interface Flow {
  Node: string;
  From: string;
  FromName: string | null;
  To: string;
  ToName: string | null;
  Port: string;
  Packets: number;
  SecondsAgo: number;
}

function End({ name, address }: { name: string | null; address: string }) {
  if (!name) return <span class="mono">{address}</span>;
  return (
    <Detailed detail={address}>{services.find(name) ? <a href={href(["services", name])}>{name}</a> : name}</Detailed>
  );
}

const FLOW_COLUMNS: Column<Flow>[] = [
  {
    title: "From",
    sort: (flow) => flow.FromName ?? flow.From,
    cell: (flow) => <End name={flow.FromName} address={flow.From} />,
  },
  { title: "To", sort: (flow) => flow.ToName ?? flow.To, cell: (flow) => <End name={flow.ToName} address={flow.To} /> },
  { title: "Port", width: "104px", sort: (flow) => flow.Port, cell: (flow) => <Badge tone="bad">{flow.Port}</Badge> },
  { title: "Denied on", hide: "narrow", sort: (flow) => flow.Node, cell: (flow) => flow.Node },
  {
    title: "Packets",
    width: "100px",
    align: "right",
    hide: "phone",
    sort: (flow) => flow.Packets,
    cell: (flow) => count(flow.Packets),
  },
  {
    title: "Last seen",
    width: "120px",
    align: "right",
    hide: "phone",
    sort: (flow) => flow.SecondsAgo,
    cell: (flow) => `${duration(flow.SecondsAgo * 1000)} ago`,
  },
];

const DENIED_POLL_MS = 10_000;

function DeniedFlows({ network: { ID, Name } }: { network: Network }) {
  const refusal = whyNot("cluster read");
  const denied = useResource<{ Flows: Flow[]; Warnings: string[] }>(
    refusal ? undefined : path`/networks/${ID}/denied`,
    { poll: DENIED_POLL_MS },
  );
  if (refusal) {
    return (
      <Card title="Denied connections">
        <Empty icon={Lock} title={refusal} />
      </Card>
    );
  }
  const none = <Empty icon={ShieldCheck} tone="ok" title="No connection was denied in the last hour" />;
  return (
    <Card flush title="Denied connections" actions={<SearchFilter label="Filter connections" />}>
      <Loaded resource={denied}>
        {({ Flows, Warnings }) => (
          <>
            <Table
              label="Denied connections"
              columns={FLOW_COLUMNS}
              rows={Flows.filter(({ From, FromName, To, ToName, Port, Node }) =>
                matches(param("q"), From, FromName ?? "", To, ToName ?? "", Port, Node),
              )}
              rowKey={({ Node, From, To, Port }) => [Node, From, To, Port].join()}
              rowHeight={56}
              sort="last seen"
              sortParam="sort-denied"
              empty={Flows.length === 0 ? none : undefined}
            />
            {Warnings.length > 0 && <p class="card-note">Incomplete: {Warnings.join("; ")}</p>}
          </>
        )}
      </Loaded>
      <div class="card-note">
        <CommandLine command={["swarm", "network", "denied", Name]} />
      </div>
    </Card>
  );
}

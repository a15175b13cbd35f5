// HTTP routes with their backends and certificates.
import { Download, Globe } from "lucide-preact";
import { useState } from "preact/hooks";
import { api, path } from "../../api/client";
import type { HttpRoute, ProxySettings } from "../../api/types";
import {
  ActionButton,
  ActionDialog,
  Ago,
  Badge,
  Button,
  Card,
  Empty,
  None,
  Notice,
  Page,
  SearchFilter,
  ServiceLink,
  StateBadge,
  StatusBadge,
  Table,
  toast,
  type Column,
} from "../../components";
import { count, errorMessage } from "../../lib/format";
import { matches } from "../../lib/list";
import { proxySettings, routeOptions } from "../../lib/route-options";
import { isPhone } from "../../state/display";
import { useResource } from "../../state/resource";
import { param } from "../../state/router";
import { httpRoutes } from "../../state/store";
import { Detailed } from "./common";
import { download } from "./download";

const routeName = ({ Host, Path }: HttpRoute) => Host + (Path === "/" ? "" : Path);

export function RouteLink({ route }: { route: HttpRoute }) {
  if (route.Host.startsWith("*")) return <>{routeName(route)}</>;
  return (
    <a href={route.URL} target="_blank" rel="noreferrer">
      {routeName(route)}
    </a>
  );
}

function Backends({ route: { Backends, Status } }: { route: HttpRoute }) {
  return Status.Tone === "ok" && Backends > 0 ? (
    <Badge tone="ok">{count(Backends)} ready</Badge>
  ) : (
    <StatusBadge status={Status} />
  );
}

/** One line that fits the row; its title has all of it. */
function Options({ route }: { route: HttpRoute }) {
  const options = routeOptions(route).map((option) => option.join(": "));
  if (options.length === 0) return null;
  return (
    <span class="cell-detail route-options" title={options.join("\n")}>
      {options.join(" · ")}
    </span>
  );
}

const SOURCES: Record<string, string> = { acme: "ACME", internal: "cluster CA", secret: "from a secret" };

function Certificate({ route: { Certificate } }: { route: HttpRoute }) {
  if (!Certificate) return <span class="muted">HTTP only</span>;
  const { State, Source, Issuer, Error, NextAttemptAt } = Certificate;
  return (
    <>
      <StateBadge state={State} />{" "}
      <span class="muted" title={Issuer}>
        {SOURCES[Source] ?? Source}
        {Error && NextAttemptAt && (
          <>
            , next attempt <Ago time={NextAttemptAt} />
          </>
        )}
      </span>
      <Detailed detail={Error}>{null}</Detailed>
    </>
  );
}

function RenewDialog({ host }: { host: string }) {
  const [force, setForce] = useState(false);
  return (
    <ActionDialog
      title={`Renew the certificate of ${host}`}
      command={["swarm", "route", "renew", ...(force ? ["--force"] : []), host]}
      confirm="Renew"
      run={() => api.post(path`/routes/${host}/renew`, { query: { force } })}
      done={`Requested a certificate for ${host}`}
    >
      <p>This requests the certificate now, without waiting for the next retry.</p>
      <label class="check">
        <input type="checkbox" checked={force} onChange={() => setForce(!force)} />
        Replace it even if it is not due. This counts against the CA's rate limits.
      </label>
    </ActionDialog>
  );
}

const COLUMNS: Column<HttpRoute>[] = [
  {
    title: "Route",
    sort: routeName,
    wrap: true,
    cell: (route) => (
      <>
        <RouteLink route={route} />
        <Options route={route} />
        {isPhone.value && (
          <span class="cell-detail">
            <Backends route={route} /> <Certificate route={route} />
          </span>
        )}
      </>
    ),
  },
  {
    title: "Service",
    hide: "phone",
    sort: (route) => route.Service,
    cell: (route) => (
      <>
        <ServiceLink id={route.ServiceID} />
        <span class="muted">
          :{route.Port}
          {route.Protocol !== "http" && ` (${route.Protocol})`}
        </span>
      </>
    ),
  },
  {
    title: "Backends",
    width: "120px",
    hide: "phone",
    sort: (route) => route.Backends,
    cell: (route) => <Backends route={route} />,
  },
  { title: "Certificate", width: "30%", hide: "phone", wrap: true, cell: (route) => <Certificate route={route} /> },
  {
    title: "Expires",
    width: "96px",
    hide: "narrow",
    sort: (route) => route.Certificate?.ExpiresAt ?? "never",
    cell: (route) => (route.Certificate ? <Ago time={route.Certificate.ExpiresAt} /> : <None />),
  },
  {
    title: "",
    width: "96px",
    align: "right",
    cell: ({ TLS, Host }) =>
      (TLS === "acme" || TLS === "internal") && (
        <ActionButton label="Renew" small need="cluster write">
          <RenewDialog host={Host} />
        </ActionButton>
      ),
  },
];

const PROXY_POLL_MS = 30_000;

async function downloadRoot() {
  try {
    download("swarm-routes-ca.crt", (await api.get<{ Certificate: string }>("/routes/ca")).Certificate);
  } catch (error) {
    toast(errorMessage(error), "bad");
  }
}

export function RoutesPage() {
  const all = httpRoutes.all;
  const list = useResource<{ Proxies: { Settings?: ProxySettings; Errors: { Node: string; Message: string }[] } }>(
    all.length > 0 ? "/routes" : undefined,
    { poll: PROXY_POLL_MS },
  );
  const errors = list.data?.Proxies.Errors ?? [];
  const settings = proxySettings(list.data?.Proxies.Settings);
  const root = all.some((route) => route.TLS === "internal" && route.Certificate?.State === "valid") && (
    <Button icon={Download} title="swarm route ca" onClick={() => void downloadRoot()}>
      CA certificate
    </Button>
  );
  const empty = (
    <Empty
      icon={Globe}
      title="No routes"
      command={["swarm", "service", "update", "--route-add", "shop.example:80", "web"]}
    >
      A route serves a service at a host name on every node, with an automatic certificate.
    </Empty>
  );
  return (
    <Page title="Routes" actions={root}>
      {errors.length > 0 && (
        <Notice tone="bad" title="Some nodes cannot serve routes.">
          {errors
            .slice(0, 5)
            .map(({ Node, Message }) => `${Node}: ${Message}`)
            .join("; ")}
          {errors.length > 5 && `; and ${count(errors.length - 5)} more`}
        </Notice>
      )}
      {settings.length > 0 && <p class="muted">{settings.join(" · ")}</p>}
      <div class="toolbar">
        <SearchFilter label="Filter routes" />
      </div>
      <Card flush>
        <Table
          label="Routes"
          columns={COLUMNS}
          rows={all.filter((route) => matches(param("q"), routeName(route), route.Service, route.Certificate?.State))}
          rowKey={(route) => route.ID}
          rowHeight={56}
          sort="route"
          empty={all.length === 0 ? empty : undefined}
        />
      </Card>
    </Page>
  );
}

// A route's options and the proxy's settings, in words.
import type { HttpRoute, ProxySettings } from "../api/types";

/** A short name, and the value where there is one. Header values are left out, since they may be tokens. */
export type Option = [name: string, value?: string];

export function routeOptions(route: Partial<HttpRoute>): Option[] {
  const names = (headers?: Record<string, string>) => headers && Object.keys(headers).join(", ");
  const all: [string, string | boolean | undefined][] = [
    ["maintenance", route.Maintenance],
    ["redirect", route.Redirect],
    ["basic auth", route.BasicAuthSecret],
    ["forward auth", route.ForwardAuth],
    ["auth headers", route.ForwardAuthHeaders?.join(", ")],
    ["allow", route.Allow?.join(", ")],
    ["rate limit", route.RateLimit],
    ["max body", route.MaxBody === undefined ? undefined : `${route.MaxBody.toLocaleString("en")} bytes`],
    ["timeout", route.Timeout === undefined ? undefined : `${String(route.Timeout / 1e9)} s`],
    ["sticky", route.Sticky],
    ["strip prefix", route.StripPrefix],
    ["compress", route.Compress],
    ["check", route.Check],
    ["request headers", names(route.RequestHeaders)],
    ["response headers", names(route.ResponseHeaders)],
  ];
  return all.flatMap(([name, value]): Option[] => (!value ? [] : [value === true ? [name] : [name, value]]));
}

export function proxySettings(settings: ProxySettings = {}): string[] {
  const { HTTPPort, HTTPSPort, Nodes, TrustedProxies, HealthPath, ReadyPath } = settings;
  const hasPorts = HTTPPort !== undefined || HTTPSPort !== undefined;
  return [
    hasPorts && `Ports ${String(HTTPPort ?? 80)} and ${String(HTTPSPort ?? 443)}`,
    Nodes && `Nodes: ${Nodes.join(", ")}`,
    TrustedProxies && `Trusted proxies: ${TrustedProxies.join(", ")}`,
    HealthPath && `Health path: ${HealthPath}`,
    ReadyPath && `Readiness path: ${ReadyPath}`,
  ].filter((line) => typeof line === "string");
}

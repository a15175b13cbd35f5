// The parts of the Engine API's specs and events that the rows of the stream contain. The server writes those field by
// field, so they have no Rust types to generate these from.

export interface Port {
  Protocol: string;
  TargetPort: number;
  PublishedPort?: number;
  PublishMode: string;
}

export interface Schedule {
  Cron: string;
  Timezone?: string;
  Overlap: string;
}

export interface Policy {
  Allow?: { From?: string[]; To?: string[]; Ports?: string[] }[];
}

export interface RouteSpec {
  Host: string;
  Path: string;
  Port: number;
  Protocol: string;
  TLS: string;
  /** In nanoseconds. */
  Timeout?: number;
  MaxBody?: number;
  Sticky?: string;
  BasicAuthSecret?: string;
  ForwardAuth?: string;
  ForwardAuthHeaders?: string[];
  Allow?: string[];
  RateLimit?: string;
  RequestHeaders?: Record<string, string>;
  ResponseHeaders?: Record<string, string>;
  Redirect?: string;
  StripPrefix?: true;
  Check?: string;
  Compress?: true;
  Maintenance?: string;
}

export interface ProxySettings {
  TrustedProxies?: string[];
  HealthPath?: string;
  ReadyPath?: string;
  HTTPPort?: number;
  HTTPSPort?: number;
  Nodes?: string[];
}

export interface EngineEvent {
  Type: string;
  Action: string;
  Actor: { ID: string; Attributes?: Record<string, string> };
  timeNano: number;
}

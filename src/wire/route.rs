//! HTTP routes.

use crate::convert::{ListItem, Wire, WireError, enumeration, message, required};
use crate::pb::objects as pb;
use swarm_model::fabric::{NodeProxy, Routing};
use swarm_model::model::*;

enumeration!(RouteProtocol => pb::RouteProtocol { Http, H2c });
message!(RouteSecret => pb::RouteSecret { id, name });
message!(TlsSecrets => pb::TlsSecrets { ; certificate, key });
message!(Route => pb::Route { host, path, port, protocol; tls; options });
enumeration!(Sticky => pb::Sticky { Cookie, Address });
message!(ForwardAuth => pb::ForwardAuth { service, port, path });
message!(RateLimit => pb::RateLimit { requests, period });
message!(RouteOptions => pb::RouteOptions {
    timeout, max_body, sticky, basic_auth, forward_auth, forward_auth_headers, allow, rate_limit, request_headers,
    response_headers, redirect, strip_prefix, compress, https, maintenance, check
});
message!(ProxySettings => pb::ProxySettings { trusted_proxies, health_path, ready_path, http_port, https_port, nodes });
message!(NodeProxy => crate::pb::dispatch::NodeProxy { is_excluded, is_leaving, is_isolated; settings });
message!(CanaryAnalysis => pb::CanaryAnalysis { steps, interval, max_error_rate, max_latency });
impl ListItem for ipnet::IpNet {}
impl ListItem for u32 {}
impl ListItem for u16 {}
message!(Routing => crate::pb::dispatch::Routing {
    routes, wake, canary_version, canary_weight, earlier_version, earlier_ports, hidden_ports, hidden_earlier_ports,
    were_plain, is_analysed, max_latency, holds
});

impl Wire for RouteTls {
    type Pb = pb::RouteTls;

    fn to_wire(&self) -> pb::RouteTls {
        let (source, secrets) = match self {
            Self::Acme => (pb::TlsSource::Acme, None),
            Self::Internal => (pb::TlsSource::Internal, None),
            Self::Off => (pb::TlsSource::Off, None),
            Self::Secrets(secrets) => (pb::TlsSource::Secrets, Some(secrets.to_wire())),
        };
        pb::RouteTls { source: source.into(), secrets }
    }

    fn from_wire(pb: pb::RouteTls) -> Result<Self, WireError> {
        match pb.source() {
            pb::TlsSource::Acme => Ok(Self::Acme),
            pb::TlsSource::Internal => Ok(Self::Internal),
            pb::TlsSource::Off => Ok(Self::Off),
            pb::TlsSource::Secrets => required(pb.secrets, "RouteTls.secrets").map(Self::Secrets),
            pb::TlsSource::Unspecified => Err(WireError::Unknown { what: "TlsSource", value: pb.source.into() }),
        }
    }
}

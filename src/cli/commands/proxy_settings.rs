//! The cluster's settings for the proxy that serves routes.

use clap::Args;
use serde_json::Value;

// An empty value resets a setting.
#[derive(Debug, Args)]
pub struct ProxyArgs {
    /// Addresses and subnets of load balancers and CDNs whose forwarded headers and PROXY protocol headers are believed
    #[arg(long, value_name = "CIDR,...", value_delimiter = ',')]
    trusted_proxies: Option<Vec<String>>,
    /// Path at which every proxy answers a load balancer's health check, for any host
    #[arg(long, value_name = "PATH")]
    proxy_health_path: Option<String>,
    /// Like --proxy-health-path, but it fails on a node that is cut off or about to reboot
    #[arg(long, value_name = "PATH")]
    proxy_ready_path: Option<String>,
    /// Port on which routes are served over HTTP [default: 80]
    #[arg(long, value_name = "PORT", value_parser = port)]
    proxy_http_port: Option<u16>,
    /// Port on which routes are served over HTTPS [default: 443]
    #[arg(long, value_name = "PORT", value_parser = port)]
    proxy_https_port: Option<u16>,
    /// Serve routes only on the nodes that match, such as node.labels.edge==true (repeatable)
    #[arg(long, value_name = "CONSTRAINT")]
    proxy_nodes: Option<Vec<String>>,
}

fn port(text: &str) -> Result<u16, &'static str> {
    if text.is_empty() { Ok(0) } else { text.parse().map_err(|_| "expected a port, 1 to 65535") }
}

impl ProxyArgs {
    /// The fields of the cluster's spec, by JSON pointer.
    pub fn fields(&self) -> [(&'static str, Option<Value>); 6] {
        let list = |given: &Option<Vec<String>>| {
            given.as_ref().map(|items| items.iter().map(|item| item.trim()).filter(|item| !item.is_empty()).collect())
        };
        [
            ("/Swarm/Proxy/TrustedProxies", list(&self.trusted_proxies)),
            ("/Swarm/Proxy/HealthPath", self.proxy_health_path.clone().map(Value::from)),
            ("/Swarm/Proxy/ReadyPath", self.proxy_ready_path.clone().map(Value::from)),
            ("/Swarm/Proxy/HTTPPort", self.proxy_http_port.map(Value::from)),
            ("/Swarm/Proxy/HTTPSPort", self.proxy_https_port.map(Value::from)),
            ("/Swarm/Proxy/Nodes", list(&self.proxy_nodes)),
        ]
    }
}

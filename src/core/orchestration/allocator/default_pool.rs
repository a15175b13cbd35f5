//! Chooses the address pool of a new cluster for which none was given.

use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// In order of preference. The lower half of 172.16.0.0/12 is left to the bridge networks of each host.
const RANGES: [Ipv4Net; 2] =
    [Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8), Ipv4Net::new_assert(Ipv4Addr::new(172, 24, 0, 0), 13)];
/// The pool cannot be changed later, so it is never smaller than this.
const PREFIX_LEN_MAX: u8 = 16;

/// The largest block of a private range that overlaps none of the host's `routes` and has room for subnets of prefix
/// length `subnet_size`. Taking the largest also avoids the rest of a cloud network, of which a host has a route to its
/// own subnet only.
pub fn default_pool(routes: &[Ipv4Net], subnet_size: u8) -> Option<Ipv4Net> {
    let is_free = |block: &Ipv4Net| !routes.iter().any(|route| route.contains(block) || block.contains(route));
    RANGES.iter().find_map(|range| {
        (range.prefix_len()..=PREFIX_LEN_MAX.min(subnet_size)).find_map(|len| range.subnets(len).ok()?.find(is_free))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pool_is_the_largest_block_without_a_route() {
        for (routes, subnet_size, wanted) in [
            ("", 24, Some("10.0.0.0/8")),
            ("192.168.1.0/24 172.17.0.0/16", 24, Some("10.0.0.0/8")),
            ("10.0.1.0/24", 24, Some("10.128.0.0/9")),
            ("10.128.0.1/32", 24, Some("10.0.0.0/9")),
            ("10.0.1.0/24 10.200.0.0/16", 24, Some("10.64.0.0/10")),
            ("10.0.0.0/8", 24, Some("172.24.0.0/13")),
            ("10.0.0.0/8 172.16.0.0/12", 24, None),
            ("10.0.1.0/24", 8, None),
        ] {
            let routes: Vec<Ipv4Net> = routes.split_whitespace().map(|net| net.parse().expect("a subnet")).collect();
            let pool = default_pool(&routes, subnet_size).map(|pool| pool.to_string());
            assert_eq!(pool.as_deref(), wanted, "{routes:?}");
        }
    }
}

//! The origin of a request: the peer of the connection, or the client that a trusted proxy reports.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use holdfast_gateway_iam::policy::value::IpNetwork;
use http::HeaderMap;

/// The client's address and transport security.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientOrigin {
    /// The client's address. It is unspecified (`0.0.0.0`) if a trusted proxy reported something that is not an
    /// address.
    pub address: IpAddr,
    /// Whether the client uses TLS.
    pub secure: bool,
}

impl ClientOrigin {
    /// Determines the origin of a request on a connection from `peer`. Forwarding headers are used only if `peer` is
    /// one of the `trusted` proxies. The client is then the last address that is not itself a trusted proxy.
    pub fn of(peer: IpAddr, secure: bool, headers: &HeaderMap, trusted: &[IpNetwork]) -> Self {
        let direct = Self { address: peer.to_canonical(), secure };
        let is_trusted = |address: IpAddr| trusted.iter().any(|network| network.contains(address));
        if !is_trusted(peer) {
            return direct;
        }
        // Only the first kind of header that is present is used, because a client can forge the kinds that its proxy
        // does not set.
        let hops = [list(headers, "x-forwarded-for"), forwarded(headers, "for"), list(headers, "x-real-ip")];
        let mut address = direct.address;
        for hop in hops.iter().find(|hops| !hops.is_empty()).into_iter().flatten().rev() {
            // The proxy's own address must never stand in for a client that it did not name.
            address = parse_address(hop).unwrap_or(Ipv4Addr::UNSPECIFIED.into());
            if address.is_unspecified() || !is_trusted(address) {
                break;
            }
        }
        let standard = || forwarded(headers, "proto").pop().filter(|_| hops[0].is_empty());
        let scheme = list(headers, "x-forwarded-proto").pop().or_else(standard);
        Self { address, secure: scheme.map_or(secure, |scheme| scheme.eq_ignore_ascii_case("https")) }
    }
}

/// The comma-separated elements of all lines of a header.
fn list(headers: &HeaderMap, name: &'static str) -> Vec<String> {
    let lines: Vec<_> = headers.get_all(name).iter().map(|line| String::from_utf8_lossy(line.as_bytes())).collect();
    lines.iter().flat_map(|line| line.split(',')).map(|element| element.trim().to_owned()).collect()
}

/// One parameter of each element of `Forwarded` (RFC 7239), empty where an element lacks it.
fn forwarded(headers: &HeaderMap, parameter: &str) -> Vec<String> {
    let value = |element: &String| {
        let mut pairs = element.split(';').filter_map(|pair| pair.trim().split_once('='));
        let found = pairs.find(|(name, _)| name.eq_ignore_ascii_case(parameter));
        found.map_or("", |(_, value)| value.trim_matches('"')).to_owned()
    };
    list(headers, "forwarded").iter().map(value).collect()
}

/// An address with or without a port and brackets.
fn parse_address(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let address = bare.parse().ok().or_else(|| text.parse::<SocketAddr>().ok().map(|socket| socket.ip()));
    address.map(|address: IpAddr| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_trusted_proxies_speak_for_others() {
        let trusted = [IpNetwork::parse("10.0.0.0/8").unwrap()];
        let from = |peer: &str, forwarded: &str| {
            let headers = HeaderMap::from_iter([
                ("x-forwarded-for".parse().unwrap(), forwarded.parse().unwrap()),
                ("x-forwarded-proto".parse().unwrap(), "https".parse().unwrap()),
            ]);
            let origin = ClientOrigin::of(peer.parse().unwrap(), false, &headers, &trusted);
            (origin.address.to_string(), origin.secure)
        };
        assert_eq!(from("192.0.2.1", "198.51.100.1"), ("192.0.2.1".to_owned(), false));
        assert_eq!(from("10.0.0.1", "198.51.100.1"), ("198.51.100.1".to_owned(), true));
        assert_eq!(from("::ffff:10.0.0.1", "1.1.1.1, 198.51.100.1, 10.2.3.4").0, "198.51.100.1");
        assert_eq!(from("10.0.0.1", "198.51.100.1, unknown").0, "0.0.0.0");
        assert_eq!(from("10.0.0.1", "198.51.100.1:40112, 10.2.3.4:80").0, "198.51.100.1");
        assert_eq!(from("10.0.0.1", "[2001:db8::1]:443").0, "2001:db8::1");
        assert_eq!(from("10.0.0.1", "[2001:db8::1]").0, "2001:db8::1");
        assert_eq!(from("10.0.0.1", "10.0.0.2").0, "10.0.0.2");
    }

    #[test]
    fn other_forwarding_headers_count_only_without_the_usual_one() {
        let trusted = [IpNetwork::parse("10.0.0.0/8").unwrap()];
        let from = |pairs: &[(&'static str, &'static str)]| {
            let headers = pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
            let origin = ClientOrigin::of("10.0.0.1".parse().unwrap(), false, &headers, &trusted);
            (origin.address.to_string(), origin.secure)
        };
        let standard = ("forwarded", r#"for=192.0.2.1, For="[2001:db8::1]:80";proto=https"#);
        assert_eq!(from(&[standard]), ("2001:db8::1".to_owned(), true));
        assert_eq!(from(&[standard, ("x-forwarded-for", "192.0.2.7")]), ("192.0.2.7".to_owned(), false));
        assert_eq!(from(&[("x-real-ip", "192.0.2.8")]).0, "192.0.2.8");
        assert_eq!(from(&[("forwarded", "for=_hidden")]).0, "0.0.0.0");
        assert_eq!(from(&[]).0, "10.0.0.1");
    }
}

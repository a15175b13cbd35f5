//! Between DNS messages (RFC 1035) and the answers of `swarm_model::dns`.

use hickory_proto::op::{Edns, Message, MessageType, OpCode, ResponseCode};
use hickory_proto::rr::rdata::{A, AAAA, PTR};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use std::net::IpAddr;
use swarm_model::dns::{Answer, Asker, Question, Zones};

/// Bytes of an answer over UDP unless the client says more (RFC 1035, section 4.2.1).
const UDP_BYTES_DEFAULT: usize = 512;
/// Bytes of a DNS header, and the bit in its third that tells a response from a question.
const HEADER_BYTES: usize = 12;
const RESPONSE_BIT: u8 = 0x80;
/// No record is shorter: a name and a value of one byte each, and the fixed fields.
const RECORD_BYTES_MIN: usize = 12;

/// A well-formed question.
#[derive(Debug)]
pub(super) struct Request {
    message: Message,
}

/// What to send back.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Records {
        data: Vec<RData>,
        ttl_seconds: u32,
    },
    NoData,
    NoName,
    /// Nobody who was asked has answered.
    Failed,
    /// Too many questions wait already.
    Refused,
    /// Not ours: ask others.
    Forward,
}

impl Request {
    /// Reads a question.
    ///
    /// # Errors
    /// The answer to something that is none. Empty: there must be none, because not even that can be
    /// said, or because it is a response itself, and two servers would talk for ever.
    pub fn parse(bytes: &[u8]) -> Result<Self, Vec<u8>> {
        let refuse = |id, code| Message::error_msg(id, OpCode::Query, code).to_vec().unwrap_or_default();
        let Some([a, b, flags]) = bytes.first_chunk::<3>().filter(|_| bytes.len() >= HEADER_BYTES) else {
            return Err(Vec::new());
        };
        if flags & RESPONSE_BIT != 0 {
            return Err(Vec::new());
        }
        let id = u16::from_be_bytes([*a, *b]);
        let Ok(message) = Message::from_vec(bytes) else {
            return Err(refuse(id, ResponseCode::FormErr));
        };
        if message.metadata.message_type != MessageType::Query || message.metadata.op_code != OpCode::Query {
            return Err(refuse(id, ResponseCode::NotImp));
        }
        if message.queries.len() != 1 {
            return Err(refuse(id, ResponseCode::FormErr));
        }
        Ok(Self { message })
    }

    /// Bytes the client takes over UDP.
    pub fn udp_bytes(&self) -> usize {
        self.message.edns.as_ref().map_or(UDP_BYTES_DEFAULT, |_| usize::from(self.message.max_payload()))
    }

    /// Whether it asks for the addresses of a name without a dot.
    pub fn is_for_single_label_host(&self) -> bool {
        self.message.queries.iter().all(|query| query.query_type().is_ip_addr() && query.name().iter().count() == 1)
    }

    /// What `zones` know for `asker`.
    pub fn answer(&self, zones: &Zones, asker: &Asker, rotation: usize) -> Reply {
        let Some(query) = self.message.queries.first() else { return Reply::Failed };
        if query.query_class() != DNSClass::IN {
            return Reply::Forward;
        }
        let name = query.name();
        let reverse = (query.query_type() == RecordType::PTR).then(|| name.parse_arpa_name().ok()).flatten();
        let answer = match reverse {
            Some(net) if net.prefix_len() == net.max_prefix_len() => zones.reverse(&asker.networks, net.addr()),
            Some(_) => Answer::Forward,
            None => {
                let question = match query.query_type() {
                    RecordType::A => Question::A,
                    RecordType::AAAA => Question::Aaaa,
                    RecordType::MX => Question::Mx,
                    _ => Question::Other,
                };
                // Labels as they were sent: `to_utf8` would decode punycode.
                let labels: Vec<_> = name.iter().map(String::from_utf8_lossy).collect();
                zones.answer_to(asker, &labels.join("."), question, rotation)
            }
        };
        match answer {
            Answer::Addresses { addresses, ttl_seconds } => Reply::Records {
                data: addresses
                    .into_iter()
                    .map(|addr| match addr {
                        IpAddr::V4(addr) => RData::A(A(addr)),
                        IpAddr::V6(addr) => RData::AAAA(AAAA(addr)),
                    })
                    .collect(),
                ttl_seconds,
            },
            // From bytes, because the rules for host names reject an underscore.
            Answer::Name { name, ttl_seconds } => match Name::from_labels(name.split('.').map(str::as_bytes)) {
                Ok(name) => Reply::Records { data: vec![RData::PTR(PTR(name))], ttl_seconds },
                // A name that is none in DNS (a label over 63 bytes) cannot be told.
                Err(_) => Reply::NoName,
            },
            Answer::NoData => Reply::NoData,
            Answer::NoName => Reply::NoName,
            Answer::Forward => Reply::Forward,
        }
    }

    /// The message that says `reply`, marked as truncated if only some records fit in `bytes_max`. Those stay: not every
    /// client retries over TCP.
    pub fn encode(&self, reply: &Reply, bytes_max: usize) -> Vec<u8> {
        let asked = &self.message.metadata;
        let mut out = Message::response(asked.id, OpCode::Query);
        out.metadata.recursion_desired = asked.recursion_desired;
        out.metadata.recursion_available = true;
        out.queries.clone_from(&self.message.queries);
        match reply {
            Reply::Records { data, ttl_seconds } => {
                if let Some(query) = self.message.queries.first() {
                    let record = |data: &RData| Record::from_rdata(query.name().clone(), *ttl_seconds, data.clone());
                    out.answers.extend(data.iter().take(bytes_max / RECORD_BYTES_MIN).map(record));
                    out.metadata.truncation = out.answers.len() < data.len();
                }
            }
            Reply::NoData => {}
            Reply::NoName => out.metadata.response_code = ResponseCode::NXDomain,
            Reply::Refused => out.metadata.response_code = ResponseCode::Refused,
            Reply::Failed | Reply::Forward => out.metadata.response_code = ResponseCode::ServFail,
        }
        // RFC 6891, sections 6.1.1 and 6.1.3.
        if let Some(asked) = &self.message.edns {
            out.edns.insert(Edns::new()).set_max_payload(super::UDP_BYTES_MAX as u16);
            if asked.version() > 0 {
                out.answers.clear();
                out.metadata.response_code = ResponseCode::BADVERS;
            }
        }
        if let Some(encoded) = encoded_within(&out, bytes_max) {
            return encoded;
        }
        // Bisects, because the size of a record depends on how the encoder compresses its name.
        let records = std::mem::take(&mut out.answers);
        out.metadata.truncation = true;
        let (mut fitting, mut too_many) = (0, records.len());
        // What cannot be encoded was not decoded either: an empty answer makes the client ask again.
        let mut best = out.to_vec().unwrap_or_default();
        while fitting + 1 < too_many {
            let count = fitting.midpoint(too_many);
            out.answers = records[..count].to_vec();
            match encoded_within(&out, bytes_max) {
                Some(encoded) => (fitting, best) = (count, encoded),
                None => too_many = count,
            }
        }
        best
    }
}

/// `None` if it is longer than `bytes_max`, or if the encoder left records out to stay within 65,535 bytes.
fn encoded_within(message: &Message, bytes_max: usize) -> Option<Vec<u8>> {
    let encoded = message.to_vec().ok().filter(|encoded| encoded.len() <= bytes_max)?;
    // ANCOUNT and ARCOUNT (RFC 1035, section 4.1.1).
    let count = |at: usize| usize::from(u16::from_be_bytes([encoded[at], encoded[at + 1]]));
    (count(6) == message.answers.len() && count(10) == usize::from(message.edns.is_some())).then_some(encoded)
}

/// An answer of another server. If it is negative it is not to be kept (RFC 2308, section 5): the name may be that of a
/// service in a moment, and the root's servers say "no such name" for a day.
pub(super) fn passed_on(answer: Vec<u8>) -> Vec<u8> {
    // ANCOUNT (RFC 1035, section 4.1.1).
    if answer.get(6..8) != Some(&[0, 0]) {
        return answer;
    }
    let Ok(mut negative) = Message::from_vec(&answer) else { return answer };
    negative.authorities.iter_mut().for_each(|record| record.ttl = 0);
    negative.to_vec().unwrap_or(answer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hickory_proto::op::Query;
    use swarm_model::fabric::{FabricEndpoint, FabricNetwork, FabricService, FabricState};
    use swarm_model::model::{EndpointMode, TaskAttachment};
    use swarm_model::{NetworkId, NodeId, ServiceId, TaskId};

    fn asker() -> Asker {
        Asker { networks: vec![NetworkId(1)], ..Asker::default() }
    }

    fn zones(tasks: u8) -> Zones {
        let mut state = FabricState::default();
        let network = FabricNetwork {
            name: "n".into(),
            subnet: "10.0.1.0/24".parse().expect("subnet"),
            gateway: IpAddr::from([10, 0, 1, 1]),
            overlay_id: 1,
            internal: false,
            ingress: false,
            mtu_max: None,
            further: Vec::new(),
            parent: None,
            policy: None,
            wiring: Default::default(),
        };
        state.networks.insert(NetworkId(1), network);
        let service = FabricService {
            name: "kv".into(),
            mode: EndpointMode::Dnsrr,
            vips: Vec::new(),
            aliases: Default::default(),
            ports: Vec::new(),
            balance: Default::default(),
            policy: None,
            stack: String::new(),
            routing: Default::default(),
            earlier_targets: Vec::new(),
            named: Vec::new(),
            acts_for: None,
        };
        state.services.insert(ServiceId(1), service);
        for n in 0..tasks {
            let addr = IpAddr::from([10, 0, 1, 10 + n]);
            let endpoint = FabricEndpoint {
                service: ServiceId(1),
                node: NodeId(1),
                name: format!("shop_kv.{n}"),
                attachments: vec![TaskAttachment { network: NetworkId(1), addr, aliases: Vec::new(), addr6: None }],
                receives: true,
                host_ports: Vec::new(),
                hostname: String::new(),
                stopping: false,
                spec_version: 0,
                passes: Vec::new(),
                is_awaited: false,
                fails_over: false,
            };
            state.endpoints.insert(TaskId(n.into()), endpoint);
        }
        Zones::new(&state)
    }

    fn ask(name: &str, kind: RecordType, tasks: u8, bytes_max: usize) -> Message {
        let mut message = Message::query();
        message.add_query(Query::query(Name::from_ascii(name).expect("name"), kind));
        let request = Request::parse(&message.to_vec().expect("encoded")).expect("a question");
        let reply = request.answer(&zones(tasks), &asker(), 0);
        let answer = Message::from_vec(&request.encode(&reply, bytes_max)).expect("decoded");
        assert_eq!((answer.metadata.id, &answer.queries), (message.metadata.id, &message.queries));
        answer
    }

    #[test]
    fn addresses_come_as_records_of_the_name_asked_for() {
        let answer = ask("KV.", RecordType::A, 2, 512);
        assert_eq!(answer.answers.len(), 2);
        assert_eq!(answer.answers[0].data, RData::A(A::new(10, 0, 1, 10)));
        assert_eq!(answer.metadata.response_code, ResponseCode::NoError);
    }

    #[test]
    fn an_answer_too_long_for_udp_keeps_the_records_that_fit() {
        let answer = ask("kv.", RecordType::A, 100, 512);
        assert!(answer.metadata.truncation && answer.answers.len() == 30);
        assert_eq!(ask("kv.", RecordType::A, 100, 65535).answers.len(), 100);
    }

    #[test]
    fn a_client_with_edns_is_answered_with_it_up_to_its_size() {
        let ask = |bytes, version| {
            let mut message = Message::query();
            message.add_query(Query::query(Name::from_ascii("kv.").expect("name"), RecordType::A));
            message.edns.insert(Edns::new()).set_max_payload(bytes).set_version(version);
            let request = Request::parse(&message.to_vec().expect("encoded")).expect("a question");
            let reply = request.answer(&zones(100), &asker(), 0);
            let answer = Message::from_vec(&request.encode(&reply, request.udp_bytes())).expect("decoded");
            assert_eq!(answer.edns.as_ref().map(Edns::version), Some(0));
            (answer.answers.len(), answer.metadata.truncation, u16::from(answer.metadata.response_code))
        };
        assert_eq!([ask(4096, 0), ask(1232, 0), ask(4096, 1)], [(100, false, 0), (75, true, 0), (0, false, 16)]);
    }

    #[test]
    fn a_known_name_without_ipv6_is_no_error() {
        let answer = ask("kv.", RecordType::AAAA, 1, 512);
        assert_eq!((answer.metadata.response_code, answer.answers.len()), (ResponseCode::NoError, 0));
    }

    #[test]
    fn an_address_of_the_network_names_its_task() {
        let answer = ask("10.1.0.10.in-addr.arpa.", RecordType::PTR, 1, 512);
        assert_eq!(answer.answers[0].data, RData::PTR(PTR(Name::from_ascii("shop_kv.0.n.").expect("name"))));
        let stranger = ask("99.1.0.10.in-addr.arpa.", RecordType::PTR, 1, 512);
        assert_eq!(stranger.metadata.response_code, ResponseCode::NXDomain);
    }

    #[test]
    fn that_the_world_knows_no_such_name_is_not_to_be_kept() {
        let soa = hickory_proto::rr::rdata::SOA::new(Name::root(), Name::root(), 1, 1, 1, 1, 86_400);
        for (mut answer, ttl) in
            [(ask("kv.", RecordType::AAAA, 1, 512), 0), (ask("kv.", RecordType::A, 1, 512), 86_400)]
        {
            answer.authorities.push(Record::from_rdata(Name::root(), 86_400, RData::SOA(soa.clone())));
            let passed = Message::from_vec(&passed_on(answer.to_vec().expect("encoded"))).expect("decoded");
            assert_eq!((passed.metadata.id, passed.authorities[0].ttl), (answer.metadata.id, ttl));
        }
    }

    #[test]
    fn rubbish_is_answered_as_such_or_not_at_all() {
        for silent in [&b""[..], b"short", &[0xff; 40], &[0x80; 12]] {
            assert!(Request::parse(silent).expect_err("refused").is_empty(), "{silent:?}");
        }
        let refusal = Request::parse(&[0x7f; 40]).expect_err("refused");
        let refusal = Message::from_vec(&refusal).expect("decoded");
        assert_eq!(refusal.metadata.id, 0x7f7f);
        assert_ne!(refusal.metadata.response_code, ResponseCode::NoError);
    }

    proptest::proptest! {
        #[test]
        fn any_query_gets_a_reply_that_fits_parses_and_keeps_what_fits(
            name in "kv|tasks[.]kv[.]n|10[.]1[.]0[.]10[.]in-addr[.]arpa|[a-z]{1,63}([.][a-z]{1,40}){0,3}",
            kind in proptest::sample::select(vec![1u16, 1, 1, 12, 15, 16, 28, 33, 255]),
            edns in proptest::option::of(0u16..2000),
            tasks in 0u8..100,
            damage in proptest::collection::vec((0usize..400, 0u8..=255), 0..4),
        ) {
            let mut message = Message::query();
            message.metadata.id = 7;
            message.add_query(Query::query(Name::from_ascii(name).expect("name"), kind.into()));
            if let Some(bytes) = edns {
                message.edns.insert(Edns::new()).set_max_payload(bytes);
            }
            let mut bytes = message.to_vec().expect("encoded");
            let length = bytes.len();
            damage.into_iter().for_each(|(at, byte)| bytes[at % length] = byte);
            match Request::parse(&bytes) {
                Err(refusal) => assert!(refusal.is_empty() || Message::from_vec(&refusal).is_ok()),
                Ok(request) => {
                    let (reply, limit) = (request.answer(&zones(tasks), &asker(), 0), request.udp_bytes());
                    let encoded = request.encode(&reply, limit);
                    let mut cut = Message::from_vec(&encoded).expect("decoded");
                    let whole = Message::from_vec(&request.encode(&reply, 65535)).expect("decoded");
                    assert!(encoded.len() <= limit && whole.answers.starts_with(&cut.answers));
                    if let Some(next) = whole.answers.get(cut.answers.len()) {
                        cut.answers.push(next.clone());
                        assert!(cut.metadata.truncation && cut.to_vec().expect("encoded").len() > limit);
                    }
                }
            }
        }
    }
}

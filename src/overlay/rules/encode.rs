//! A [`Batch`] as netlink messages (include/uapi/linux/netfilter/nf_tables.h in the kernel).
//!
//! Rules compile to the expressions that `nft` emits for their text, so `nft list` shows them as if it had written them.

use super::batch::{Batch, Command, Data, ENDLESS, Element, Field, Rule, SEED, Side, Statement};
use super::number;
use crate::nfnetlink::{attribute, message};
use libc::c_int;
use std::net::IpAddr;
use swarm_model::model::{Family, Protocol};

/// Declares attribute types under the kernel's names, less the prefix `NFTA_`.
macro_rules! attribute_types {
    ($($($name:ident = $value:literal),+;)+) => { $($(const $name: u16 = $value;)+)+ };
}

attribute_types! {
    LIST_ELEM = 1;
    TABLE_NAME = 1;
    CHAIN_NAME = 3, CHAIN_HOOK = 4, CHAIN_POLICY = 5, CHAIN_TYPE = 7, HOOK_HOOKNUM = 1, HOOK_PRIORITY = 2;
    RULE_CHAIN = 2, RULE_EXPRESSIONS = 4, RULE_USERDATA = 7, EXPR_NAME = 1, EXPR_DATA = 2;
    SET_NAME = 2, SET_FLAGS = 3, SET_KEY_TYPE = 4, SET_KEY_LEN = 5, SET_DATA_TYPE = 6, SET_DATA_LEN = 7;
    SET_DESC = 9, SET_ID = 10, SET_USERDATA = 13, SET_DESC_SIZE = 1;
    SET_ELEM_LIST_SET = 2, SET_ELEM_LIST_ELEMENTS = 3, SET_ELEM_LIST_SET_ID = 4;
    SET_ELEM_KEY = 1, SET_ELEM_DATA = 2, SET_ELEM_FLAGS = 3, SET_ELEM_KEY_END = 10;
    DATA_VALUE = 1, DATA_VERDICT = 2, VERDICT_CODE = 1, VERDICT_CHAIN = 2;
    BITWISE_SREG = 1, BITWISE_DREG = 2, BITWISE_LEN = 3, BITWISE_MASK = 4, BITWISE_XOR = 5;
    CMP_SREG = 1, CMP_OP = 2, CMP_DATA = 3;
    DUP_SREG_ADDR = 1;
    HASH_SREG = 1, HASH_DREG = 2, HASH_LEN = 3, HASH_MODULUS = 4, HASH_SEED = 5, HASH_OFFSET = 6;
    IMMEDIATE_DREG = 1, IMMEDIATE_DATA = 2;
    LOOKUP_SET = 1, LOOKUP_SREG = 2, LOOKUP_DREG = 3, LOOKUP_SET_ID = 4;
    META_DREG = 1, META_KEY = 2, META_SREG = 3;
    NAT_TYPE = 1, NAT_FAMILY = 2, NAT_REG_ADDR_MIN = 3, NAT_REG_PROTO_MIN = 5;
    NG_DREG = 1, NG_MODULUS = 2, NG_TYPE = 3, NG_OFFSET = 4;
    PAYLOAD_DREG = 1, PAYLOAD_BASE = 2, PAYLOAD_OFFSET = 3, PAYLOAD_LEN = 4, PAYLOAD_SREG = 5;
    PAYLOAD_CSUM_TYPE = 6, PAYLOAD_CSUM_OFFSET = 7;
}

/// Per message. Their list is one attribute, whose length has 16 bits, and an element takes under 200 bytes.
const ELEMENTS_MAX: usize = 256;
/// The kernel numbers anonymous maps. Within a batch they are known by their ID.
const ANONYMOUS_MAP: &str = "__map%d";
/// The kernel only stores these. They tell `nft` how to print a map: its types, and that both are in host byte order.
const TYPE_INTEGER: c_int = 4;
const TYPE_MARK: c_int = 19;
const USERDATA_KEY_ORDER: u8 = 0;
const USERDATA_DATA_ORDER: u8 = 1;
const HOST_ORDER: u32 = 1;
const USERDATA_COMMENT: u8 = 0;
const REG_1: c_int = libc::NFT_REG_1;
const REG_2: c_int = libc::NFT_REG_2;

/// Netlink attributes under construction.
#[derive(Default)]
struct Attributes(Vec<u8>);

fn attributes() -> Attributes {
    Attributes::default()
}

impl Attributes {
    fn bytes(mut self, kind: u16, payload: &[u8]) -> Self {
        self.0.extend(attribute(kind, payload));
        self
    }

    fn int(self, kind: u16, value: c_int) -> Self {
        self.bytes(kind, &value.to_be_bytes())
    }

    fn uint(self, kind: u16, value: u32) -> Self {
        self.bytes(kind, &value.to_be_bytes())
    }

    fn text(self, kind: u16, text: &str) -> Self {
        self.bytes(kind, &[text.as_bytes(), &[0]].concat())
    }

    fn nest(self, kind: u16, inner: Self) -> Self {
        self.bytes(kind | libc::NLA_F_NESTED as u16, &inner.0)
    }

    fn list(self, kind: u16, items: impl IntoIterator<Item = Self>) -> Self {
        self.nest(kind, items.into_iter().fold(attributes(), |list, item| list.nest(LIST_ELEM, item)))
    }

    fn value(self, kind: u16, bytes: &[u8]) -> Self {
        self.nest(kind, attributes().bytes(DATA_VALUE, bytes))
    }

    fn verdict(self, kind: u16, code: c_int, chain: Option<&str>) -> Self {
        let verdict = attributes().int(VERDICT_CODE, code);
        let verdict = chain.into_iter().fold(verdict, |verdict, chain| verdict.text(VERDICT_CHAIN, chain));
        self.nest(kind, attributes().nest(DATA_VERDICT, verdict))
    }
}

impl Batch {
    /// Its messages, each with the index of the command that it belongs to.
    pub fn encode(&self) -> Vec<(usize, Vec<u8>)> {
        let (mut all, mut maps) = (Vec::new(), 0);
        for (index, (family, command)) in self.commands.iter().enumerate() {
            let mut encoder = Encoder { table: &self.table, family: *family, maps: &mut maps, messages: Vec::new() };
            encoder.command(command);
            all.extend(encoder.messages.into_iter().map(|message| (index, message)));
        }
        all
    }
}

/// The request for a table's description, which fails with `ENOENT` if there is no such table.
pub(crate) fn get_table(family: Family, table: &str) -> Vec<u8> {
    request(libc::NFT_MSG_GETTABLE, libc::NLM_F_ACK, family, table, &attributes())
}

/// Every kind of request names its table in the same attribute.
fn request(kind: c_int, flags: c_int, family: Family, table: &str, body: &Attributes) -> Vec<u8> {
    let body = [attributes().text(TABLE_NAME, table).0.as_slice(), &body.0].concat();
    message((libc::NFNL_SUBSYS_NFTABLES << 8 | kind) as u16, flags, protocol_family(family), &body)
}

fn protocol_family(family: Family) -> c_int {
    family.pick(libc::NFPROTO_IPV4, libc::NFPROTO_IPV6)
}

/// Encodes one command.
struct Encoder<'a> {
    table: &'a str,
    family: Family,
    /// The number of anonymous maps in the batch so far.
    maps: &'a mut u32,
    messages: Vec<Vec<u8>>,
}

impl Encoder<'_> {
    fn push(&mut self, kind: c_int, flags: c_int, body: Attributes) {
        self.messages.push(request(kind, flags, self.family, self.table, &body));
    }

    fn command(&mut self, command: &Command) {
        let chain = |name: &str| attributes().text(CHAIN_NAME, name);
        match command {
            Command::CreateTable => {
                self.push(libc::NFT_MSG_NEWTABLE, libc::NLM_F_CREATE | libc::NLM_F_EXCL, attributes());
            }
            Command::DeleteTable => self.push(libc::NFT_MSG_DELTABLE, 0, attributes()),
            Command::AddChain(name) => self.push(libc::NFT_MSG_NEWCHAIN, libc::NLM_F_CREATE, chain(name)),
            Command::AddOutputChain { name, kind, priority } => {
                let hook = attributes().int(HOOK_HOOKNUM, libc::NF_INET_LOCAL_OUT).int(HOOK_PRIORITY, *priority);
                let body = chain(name).text(CHAIN_TYPE, kind).int(CHAIN_POLICY, libc::NF_ACCEPT).nest(CHAIN_HOOK, hook);
                self.push(libc::NFT_MSG_NEWCHAIN, libc::NLM_F_CREATE, body);
            }
            Command::FlushChain(name) => self.push(libc::NFT_MSG_DELRULE, 0, attributes().text(RULE_CHAIN, name)),
            Command::DeleteChain(name) => self.push(libc::NFT_MSG_DELCHAIN, 0, chain(name)),
            Command::AddRule(name, rule) => self.rule(name, rule),
            Command::AddElements(set, all) => self.elements(libc::NFT_MSG_NEWSETELEM, set, None, all),
            Command::DeleteElements(set, all) => self.elements(libc::NFT_MSG_DELSETELEM, set, None, all),
        }
    }

    fn elements(&mut self, kind: c_int, set: &str, id: Option<u32>, all: &[Element]) {
        // `NLM_F_CREATE` has another meaning in a deletion.
        let flags = if kind == libc::NFT_MSG_NEWSETELEM { libc::NLM_F_CREATE } else { 0 };
        for chunk in all.chunks(ELEMENTS_MAX) {
            let body = attributes().text(SET_ELEM_LIST_SET, set);
            let body = id.into_iter().fold(body, |body, id| body.uint(SET_ELEM_LIST_SET_ID, id));
            self.push(kind, flags, body.list(SET_ELEM_LIST_ELEMENTS, chunk.iter().flat_map(element)));
        }
    }

    fn rule(&mut self, chain: &str, rule: &Rule) {
        let expressions: Vec<_> = rule.iter().flat_map(|statement| self.statement(statement)).collect();
        let mut body = attributes().text(RULE_CHAIN, chain).list(RULE_EXPRESSIONS, expressions);
        if let Some(Statement::Comment(text)) = rule.last() {
            body = body.bytes(RULE_USERDATA, &userdata(USERDATA_COMMENT, &[text.as_bytes(), &[0]].concat()));
        }
        self.push(libc::NFT_MSG_NEWRULE, libc::NLM_F_CREATE | libc::NLM_F_APPEND, body);
    }

    /// Creates an anonymous map from 0, 1, 2, ... to `marks`, and returns its ID. It goes with the rule that uses it.
    fn map(&mut self, marks: &[u32]) -> u32 {
        *self.maps += 1;
        let orders = [USERDATA_KEY_ORDER, USERDATA_DATA_ORDER].map(|kind| userdata(kind, &HOST_ORDER.to_ne_bytes()));
        let body = attributes()
            .text(SET_NAME, ANONYMOUS_MAP)
            .int(SET_FLAGS, libc::NFT_SET_ANONYMOUS | libc::NFT_SET_CONSTANT | libc::NFT_SET_MAP)
            .int(SET_KEY_TYPE, TYPE_INTEGER)
            .int(SET_KEY_LEN, 4)
            .int(SET_DATA_TYPE, TYPE_MARK)
            .int(SET_DATA_LEN, 4)
            .uint(SET_ID, *self.maps)
            .nest(SET_DESC, attributes().uint(SET_DESC_SIZE, marks.len() as u32))
            .bytes(SET_USERDATA, &orders.concat());
        self.push(libc::NFT_MSG_NEWSET, libc::NLM_F_CREATE, body);
        let entry = |(turn, mark): (u32, &u32)| Element {
            key: vec![Field::Mark(turn)],
            data: Some(Data::Fields(vec![Field::Mark(*mark)])),
        };
        let all: Vec<_> = (0..).zip(marks).map(entry).collect();
        self.elements(libc::NFT_MSG_NEWSETELEM, ANONYMOUS_MAP, Some(*self.maps), &all);
        *self.maps
    }

    fn statement(&mut self, statement: &Statement) -> Vec<Attributes> {
        let family = self.family;
        let addr_bytes: u32 = family.pick(4, 16);
        let load_addr = |register, side: Side, bytes| {
            let offset = family.pick(side.pick(12, 16), side.pick(8, 24));
            expression("payload", header(libc::NFT_PAYLOAD_NETWORK_HEADER, offset, bytes).int(PAYLOAD_DREG, register))
        };
        let port_field = |side: Side| header(libc::NFT_PAYLOAD_TRANSPORT_HEADER, side.pick(0, 2), 2);
        let load_port = |side| expression("payload", port_field(side).int(PAYLOAD_DREG, REG_1));
        let set_mark = || expression("meta", attributes().int(META_KEY, libc::NFT_META_MARK).int(META_SREG, REG_1));
        let nat = |kind| {
            attributes().int(NAT_TYPE, kind).int(NAT_FAMILY, protocol_family(family)).int(NAT_REG_ADDR_MIN, REG_1)
        };
        match statement {
            Statement::Address(side, net) if net.prefix_len() > 0 && net.prefix_len() % 8 == 0 => {
                let bytes = net.prefix_len() / 8;
                let prefix = &octets(net.network())[..bytes.into()];
                vec![load_addr(REG_1, *side, bytes.into()), compare(libc::NFT_CMP_EQ, prefix)]
            }
            Statement::Address(side, net) => {
                let mask = octets(net.netmask());
                let and = attributes().int(BITWISE_SREG, REG_1).int(BITWISE_DREG, REG_1).uint(BITWISE_LEN, addr_bytes);
                vec![
                    load_addr(REG_1, *side, addr_bytes),
                    expression("bitwise", and.value(BITWISE_MASK, &mask).value(BITWISE_XOR, &vec![0; mask.len()])),
                    compare(libc::NFT_CMP_EQ, &octets(net.network())),
                ]
            }
            Statement::DestinationAtLeast(addr) => {
                vec![load_addr(REG_1, Side::Destination, addr_bytes), compare(libc::NFT_CMP_GTE, &octets(*addr))]
            }
            Statement::InputIsNot(name) => {
                vec![load_meta(libc::NFT_META_IIFNAME), compare(libc::NFT_CMP_NEQ, &interface(name))]
            }
            Statement::Mark(mark) => {
                vec![load_meta(libc::NFT_META_MARK), compare(libc::NFT_CMP_EQ, &mark.to_ne_bytes())]
            }
            Statement::Port(protocol, side, port) => vec![
                load_meta(libc::NFT_META_L4PROTO),
                compare(libc::NFT_CMP_EQ, &[number(*protocol) as u8]),
                load_port(*side),
                compare(libc::NFT_CMP_EQ, &port.to_be_bytes()),
            ],
            Statement::DestinationPorts { protocol, first, last } => vec![
                load_meta(libc::NFT_META_L4PROTO),
                compare(libc::NFT_CMP_EQ, &[number(*protocol) as u8]),
                load_port(Side::Destination),
                compare(libc::NFT_CMP_GTE, &first.to_be_bytes()),
                load_port(Side::Destination),
                compare(libc::NFT_CMP_LTE, &last.to_be_bytes()),
            ],
            Statement::SetPort(protocol, side, port) => {
                let write = port_field(*side)
                    .int(PAYLOAD_SREG, REG_1)
                    .int(PAYLOAD_CSUM_TYPE, libc::NFT_PAYLOAD_CSUM_INET)
                    .uint(PAYLOAD_CSUM_OFFSET, if *protocol == Protocol::Tcp { 16 } else { 6 });
                vec![immediate(REG_1, &port.to_be_bytes()), expression("payload", write)]
            }
            Statement::SetMark(mark) => vec![immediate(REG_1, &mark.to_ne_bytes()), set_mark()],
            Statement::MarkInTurn { first, count } => vec![counter(*first, *count), set_mark()],
            Statement::MarkBySource { first, count } => {
                let hash = attributes().int(HASH_SREG, REG_2).int(HASH_DREG, REG_1).uint(HASH_LEN, addr_bytes);
                let hash = hash.uint(HASH_MODULUS, *count).uint(HASH_SEED, SEED).uint(HASH_OFFSET, *first);
                vec![load_addr(REG_2, Side::Source, addr_bytes), expression("hash", hash), set_mark()]
            }
            Statement::MarkFromList(marks) => {
                let lookup = attributes().text(LOOKUP_SET, ANONYMOUS_MAP).uint(LOOKUP_SET_ID, self.map(marks));
                let lookup = lookup.int(LOOKUP_SREG, REG_1).int(LOOKUP_DREG, REG_1);
                vec![counter(0, ENDLESS), expression("lookup", lookup), set_mark()]
            }
            Statement::Snat(addr) => vec![immediate(REG_1, &octets(*addr)), expression("nat", nat(libc::NFT_NAT_SNAT))],
            Statement::Dnat(to) => vec![
                immediate(REG_1, &octets(to.ip())),
                immediate(REG_2, &to.port().to_be_bytes()),
                expression("nat", nat(libc::NFT_NAT_DNAT).int(NAT_REG_PROTO_MIN, REG_2)),
            ],
            Statement::Dup(addr) => {
                vec![immediate(REG_1, &octets(*addr)), expression("dup", attributes().int(DUP_SREG_ADDR, REG_1))]
            }
            Statement::Accept => vec![verdict(libc::NF_ACCEPT)],
            Statement::Drop => vec![verdict(libc::NF_DROP)],
            Statement::Return => vec![verdict(libc::NFT_RETURN)],
            Statement::Comment(_) => Vec::new(),
        }
    }
}

fn expression(name: &str, data: Attributes) -> Attributes {
    attributes().text(EXPR_NAME, name).nest(EXPR_DATA, data)
}

fn header(base: c_int, offset: u32, bytes: u32) -> Attributes {
    attributes().int(PAYLOAD_BASE, base).uint(PAYLOAD_OFFSET, offset).uint(PAYLOAD_LEN, bytes)
}

fn load_meta(key: c_int) -> Attributes {
    expression("meta", attributes().int(META_KEY, key).int(META_DREG, REG_1))
}

fn compare(operator: c_int, with: &[u8]) -> Attributes {
    expression("cmp", attributes().int(CMP_SREG, REG_1).int(CMP_OP, operator).value(CMP_DATA, with))
}

fn immediate(register: c_int, value: &[u8]) -> Attributes {
    expression("immediate", attributes().int(IMMEDIATE_DREG, register).value(IMMEDIATE_DATA, value))
}

fn verdict(code: c_int) -> Attributes {
    expression("immediate", attributes().int(IMMEDIATE_DREG, libc::NFT_REG_VERDICT).verdict(IMMEDIATE_DATA, code, None))
}

fn counter(first: u32, count: u32) -> Attributes {
    let data = attributes().int(NG_DREG, REG_1).uint(NG_MODULUS, count).int(NG_TYPE, libc::NFT_NG_INCREMENTAL);
    expression("numgen", data.uint(NG_OFFSET, first))
}

fn userdata(kind: u8, value: &[u8]) -> Vec<u8> {
    [&[kind, value.len() as u8], value].concat()
}

fn octets(addr: IpAddr) -> Vec<u8> {
    match addr {
        IpAddr::V4(addr) => addr.octets().into(),
        IpAddr::V6(addr) => addr.octets().into(),
    }
}

fn interface(name: &str) -> Vec<u8> {
    name.bytes().chain(std::iter::repeat(0)).take(libc::IFNAMSIZ).collect()
}

/// Each field is padded to whole registers. A subnet stands for its first address, or with `last` for its last.
fn concatenate(fields: &[Field], last: bool) -> Vec<u8> {
    let mut bytes = Vec::new();
    for field in fields {
        match field {
            Field::Addr(addr) => bytes.extend(octets(*addr)),
            Field::Net(net) => bytes.extend(octets(if last { net.broadcast() } else { net.network() })),
            Field::Protocol(protocol) => bytes.push(number(*protocol) as u8),
            Field::Port(port) => bytes.extend(port.to_be_bytes()),
            Field::Mark(mark) => bytes.extend(mark.to_ne_bytes()),
            Field::Interface(name) => bytes.extend(interface(name)),
        }
        bytes.resize(bytes.len().next_multiple_of(4), 0);
    }
    bytes
}

/// One element of the kernel's, or two for a plain interval: its start, and the address after its end.
fn element(Element { key, data }: &Element) -> Vec<Attributes> {
    let start = attributes().value(SET_ELEM_KEY, &concatenate(key, false));
    let start = match data {
        None => start,
        Some(Data::Fields(fields)) => start.value(SET_ELEM_DATA, &concatenate(fields, false)),
        Some(Data::Accept) => start.verdict(SET_ELEM_DATA, libc::NF_ACCEPT, None),
        Some(Data::Jump(chain)) => start.verdict(SET_ELEM_DATA, libc::NFT_JUMP, Some(chain)),
    };
    if let [Field::Net(net)] = key[..] {
        let after = match net.broadcast() {
            IpAddr::V4(last) => last.to_bits().checked_add(1).map(|after| after.to_be_bytes().to_vec()),
            IpAddr::V6(last) => last.to_bits().checked_add(1).map(|after| after.to_be_bytes().to_vec()),
        };
        let end = attributes().int(SET_ELEM_FLAGS, libc::NFT_SET_ELEM_INTERVAL_END);
        std::iter::once(start).chain(after.map(|after| end.value(SET_ELEM_KEY, &after))).collect()
    } else if key.iter().any(|field| matches!(field, Field::Net(_))) {
        vec![start.value(SET_ELEM_KEY_END, &concatenate(key, true))]
    } else {
        vec![start]
    }
}

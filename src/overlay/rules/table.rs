//! Elements of sets and maps, and the chains that they lead to.

use super::words;
use std::collections::BTreeMap;
use std::hash::RandomState;
use swarm_core::model::Family;

/// What an element has beside its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    /// It is of a set.
    None,
    Data(String),
    /// A jump to a chain of these rules, one on each line. Elements with the same rules share the chain.
    Chain(String),
}

/// By family, name of the set, and key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Elements(BTreeMap<(Family, &'static str, String), Value>);

impl Elements {
    pub(super) fn put(&mut self, family: Family, set: &'static str, key: impl ToString, value: Value) {
        self.0.insert((family, set, key.to_string()), value);
    }
}

/// What must be known of the tables of one name to change them.
#[derive(Debug, Default)]
pub(crate) struct Table {
    /// By their rules: the number in the name, and how many elements lead there.
    chains: BTreeMap<(Family, String), (u64, usize)>,
    chains_made: u64,
    /// Makes numbers of the names of services. With a key, so that nobody can choose a name that passes for another.
    pub hasher: RandomState,
}

impl Table {
    /// The script that replaces `old`, which the table `name` has, with `new`; empty when they are the same.
    pub fn change(&mut self, name: &str, old: &Elements, new: &Elements) -> String {
        let (mut script, mut last) = (String::new(), String::new());
        let [mut gone, mut come]: [BTreeMap<(Family, &str), Vec<String>>; 2] = Default::default();
        for ((family, set, key), value) in new.0.iter().filter(|(key, value)| old.0.get(*key) != Some(value)) {
            come.entry((*family, set)).or_default().push(match value {
                Value::None => key.clone(),
                Value::Data(data) => format!("{key} : {data}"),
                Value::Chain(rules) => format!("{key} : jump c{}", self.hold(name, *family, rules, &mut script)),
            });
        }
        for ((family, set, key), value) in old.0.iter().filter(|(key, value)| new.0.get(*key) != Some(value)) {
            gone.entry((*family, set)).or_default().push(key.clone());
            if let Value::Chain(rules) = value {
                self.release(name, *family, rules, &mut last);
            }
        }
        for (verb, sets) in [("delete", gone), ("add", come)] {
            for ((family, set), elements) in sets {
                line!(script, "{verb} element {} {name} {set} {{ {} }}", words(family).0, elements.join(", "));
            }
        }
        script + &last
    }

    fn hold(&mut self, name: &str, family: Family, rules: &str, script: &mut String) -> u64 {
        let (number, users) = self.chains.entry((family, rules.to_owned())).or_insert_with(|| {
            self.chains_made += 1;
            let chain = format!("{} {name} c{}", words(family).0, self.chains_made);
            line!(script, "add chain {chain}");
            rules.lines().for_each(|rule| line!(script, "add rule {chain} {rule}"));
            (self.chains_made, 0)
        });
        *users += 1;
        *number
    }

    fn release(&mut self, name: &str, family: Family, rules: &str, script: &mut String) {
        let key = (family, rules.to_owned());
        let Some((number, users)) = self.chains.get_mut(&key) else { return };
        *users -= 1;
        if *users == 0 {
            let chain = format!("{} {name} c{number}", words(family).0);
            line!(script, "flush chain {chain}\ndelete chain {chain}");
            self.chains.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_comes_before_its_first_element_and_goes_after_its_last() {
        let (mut table, [none, mut a, mut b]) = (Table::default(), <[Elements; 3]>::default());
        a.put(Family::V4, "m", "a", Value::Chain("drop".into()));
        b.put(Family::V4, "m", "b", Value::Chain("drop".into()));
        let first = "add chain ip t c1\nadd rule ip t c1 drop\nadd element ip t m { a : jump c1 }\n";
        assert_eq!(table.change("t", &none, &a), first);
        assert_eq!(table.change("t", &a, &a), "");
        assert_eq!(table.change("t", &a, &b), "delete element ip t m { a }\nadd element ip t m { b : jump c1 }\n");
        assert_eq!(
            table.change("t", &b, &none),
            "delete element ip t m { b }\nflush chain ip t c1\ndelete chain ip t c1\n"
        );
    }
}

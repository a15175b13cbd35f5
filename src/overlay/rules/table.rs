//! Elements of sets and maps, and the chains that they lead to.

use super::batch::{Batch, Command, Data, Element, Field, Rule};
use std::collections::BTreeMap;
use std::hash::RandomState;
use swarm_model::model::Family;

/// What an element has beside its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    /// It is of a set.
    None,
    Data(Vec<Field>),
    Accept,
    /// A jump to a chain of these rules. Elements with the same rules share the chain.
    Chain(Vec<Rule>),
}

/// By family, name of the set, and key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Elements(BTreeMap<(Family, &'static str, Vec<Field>), Value>);

impl Elements {
    pub(super) fn put(&mut self, family: Family, set: &'static str, key: &[Field], value: Value) {
        self.0.insert((family, set, key.to_vec()), value);
    }
}

/// What must be known of the tables of one name to change them.
#[derive(Debug, Default)]
pub(crate) struct Table {
    /// By their rules: the number in the name, and how many elements lead there.
    chains: BTreeMap<(Family, Vec<Rule>), (u64, usize)>,
    chains_made: u64,
    /// Makes numbers of the names of services. With a key, so that nobody can choose a name that passes for another.
    pub hasher: RandomState,
}

impl Table {
    /// The batch that replaces `old`, which the table `name` has, with `new`; empty when they are the same.
    pub fn change(&mut self, name: &str, old: &Elements, new: &Elements) -> Batch {
        let mut batch = Batch::new(name);
        let [mut gone, mut come]: [BTreeMap<(Family, &'static str), Vec<Element>>; 2] = Default::default();
        for ((family, set, key), value) in new.0.iter().filter(|(key, value)| old.0.get(*key) != Some(value)) {
            let data = match value {
                Value::None => None,
                Value::Data(fields) => Some(Data::Fields(fields.clone())),
                Value::Accept => Some(Data::Accept),
                Value::Chain(rules) => Some(Data::Jump(self.hold(*family, rules, &mut batch))),
            };
            come.entry((*family, set)).or_default().push(Element { key: key.clone(), data });
        }
        let mut unused = Vec::new();
        for ((family, set, key), value) in old.0.iter().filter(|(key, value)| new.0.get(*key) != Some(value)) {
            gone.entry((*family, set)).or_default().push(Element { key: key.clone(), data: None });
            if let Value::Chain(rules) = value {
                unused.extend(self.release(*family, rules).map(|chain| (*family, chain)));
            }
        }
        gone.into_iter().for_each(|((family, set), all)| batch.push(family, Command::DeleteElements(set, all)));
        come.into_iter().for_each(|((family, set), all)| batch.push(family, Command::AddElements(set, all)));
        for (family, chain) in unused {
            batch.push(family, Command::FlushChain(chain.clone()));
            batch.push(family, Command::DeleteChain(chain));
        }
        batch
    }

    /// Returns the name of the chain with these rules.
    fn hold(&mut self, family: Family, rules: &[Rule], batch: &mut Batch) -> String {
        let (number, users) = self.chains.entry((family, rules.to_vec())).or_insert_with(|| {
            self.chains_made += 1;
            let chain = format!("c{}", self.chains_made);
            batch.push(family, Command::AddChain(chain.clone()));
            rules.iter().for_each(|rule| batch.push(family, Command::AddRule(chain.clone(), rule.clone())));
            (self.chains_made, 0)
        });
        *users += 1;
        format!("c{number}")
    }

    /// Returns the name of the chain if that was its last user.
    fn release(&mut self, family: Family, rules: &[Rule]) -> Option<String> {
        let key = (family, rules.to_vec());
        let (_, users) = self.chains.get_mut(&key)?;
        *users -= 1;
        if *users == 0 { self.chains.remove(&key).map(|(number, _)| format!("c{number}")) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::batch::Statement;

    #[test]
    fn a_chain_comes_before_its_first_element_and_goes_after_its_last() {
        let (mut table, [none, mut a, mut b]) = (Table::default(), <[Elements; 3]>::default());
        a.put(Family::V4, "m", &[Field::Mark(1)], Value::Chain(vec![vec![Statement::Accept]]));
        b.put(Family::V4, "m", &[Field::Mark(2)], Value::Chain(vec![vec![Statement::Accept]]));
        let mut change = |old, new| table.change("t", old, new).to_string();
        let first = "add chain ip t c1\nadd rule ip t c1 accept\nadd element ip t m { 1 : jump c1 }\n";
        assert_eq!(change(&none, &a), first);
        assert_eq!(change(&a, &a), "");
        assert_eq!(change(&a, &b), "delete element ip t m { 1 }\nadd element ip t m { 2 : jump c1 }\n");
        assert_eq!(change(&b, &none), "delete element ip t m { 2 }\nflush chain ip t c1\ndelete chain ip t c1\n");
    }
}

//! What a caller of the API may see and write when it was let in for less than everything.
//!
//! A [`Scope`] comes from what the caller has shown. Three things are held against it, each in one place: the route
//! (a table of the API's), what is read ([`visible`]) and what is written ([`check`]). So a handler needs to know
//! nothing of scopes, and one that is new shows and writes no more than the others.
//!
//! **Whom this is to stop.** The bearer of a stack's token is trusted with the stack: with what runs in it, and so with
//! the secrets, configs and networks that its services were given, by whomever. It is not trusted with other stacks,
//! nor with the hosts. It does choose what runs in its containers, as root in there; so everything that gives a container
//! more than a container has is refused (`powers`), also when an administrator had given it: the image beside it may be
//! another now. What it can do all the same: use up published ports, names, disk and whatever its services set no limit
//! to. Who lends a token to somebody hostile sets those limits otherwise.

mod images;
mod powers;
mod scope;
mod visible;
mod write;

pub use images::mark_images;
pub use powers::is_own_volume;
pub use scope::Scope;
pub use swarm_model::control::Denied;
pub use visible::{stack_of_service, stack_of_task, visible};
pub use write::{check, check_backups_go_on};

#[cfg(test)]
mod tests;

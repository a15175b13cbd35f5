//! Every command there is: ours under the names of docker's, at the top and in docker's groups.

use super::{completion, man};
use crate::Context;
use crate::commands::cluster::SwarmCommand;
use crate::commands::containers::{self, ContainerCommand, TopContainerCommand};
use crate::commands::contexts::{self, ContextCommand};
use crate::commands::doctor;
use crate::commands::image::{self, ImageCommand, TopImageCommand};
use crate::commands::system::{self, SystemCommand};
use crate::commands::unsupported::Unserved;
use crate::commands::{
    content, events, info, inspect, login, network, node, route, service, stack, task, token, ui, version, volume,
};
use crate::error::Result;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(flatten)]
    Cluster(SwarmCommand),
    /// Cluster commands under their Docker names ("docker swarm ...")
    #[command(subcommand, hide = true)]
    Swarm(SwarmCommand),
    /// Manage nodes
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Add, upgrade or remove hosts, over SSH
    #[command(subcommand)]
    Machine(crate::commands::machine::MachineCommand),
    /// Manage services
    #[command(subcommand)]
    Service(service::ServiceCommand),
    /// Build and deploy the Compose project in this directory
    Deploy(stack::project::ProjectArgs),
    /// Return the project to its last checkpoint, with its code and its data
    Undo(crate::commands::backup::undo::UndoArgs),
    /// Use the commands of Docker Compose on the project in this directory
    Compose(Box<stack::project::commands::ComposeArgs>),
    /// Open, dump or load the database of the project in this directory
    Db(Box<stack::project::commands::db::DbArgs>),
    /// Set up deploys by "git push"
    #[command(subcommand)]
    GitRemote(stack::project::git::GitRemoteCommand),
    /// Forward local ports to a service's task, on any node
    PortForward(service::forward::ForwardArgs),
    /// Run a tools image in the PID and network namespaces of a service's task, on any node
    Debug(service::one_off::DebugArgs),
    /// Manage stacks
    #[command(subcommand)]
    Stack(stack::StackCommand),
    /// Inspect tasks, show their logs and run commands in them
    #[command(subcommand)]
    Task(task::TaskCommand),
    /// Manage HTTP routes and their certificates
    #[command(subcommand)]
    Route(route::RouteCommand),
    /// Manage networks
    #[command(subcommand)]
    Network(network::NetworkCommand),
    /// Manage secrets
    #[command(subcommand)]
    Secret(content::SecretCommand),
    /// Manage configs
    #[command(subcommand)]
    Config(content::ConfigCommand),
    /// Manage API access tokens for remote, read-only or per-stack access
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Manage volumes
    #[command(subcommand)]
    Volume(volume::VolumeCommand),
    /// Manage images on this host
    #[command(subcommand)]
    Image(ImageCommand),
    /// Require signed images, and let a scanner veto them
    #[command(subcommand)]
    ImagePolicy(crate::commands::image_policy::ImagePolicyCommand),
    /// Manage containers
    #[command(subcommand)]
    Container(ContainerCommand),
    /// Show disk usage, events and host information, or remove unused data
    #[command(subcommand)]
    System(SystemCommand),
    /// Manage contexts (named daemon endpoints)
    #[command(subcommand)]
    Context(ContextCommand),
    /// List containers (on a manager, those of all nodes)
    Ps(containers::list::PsArgs),
    #[command(flatten)]
    TopContainer(TopContainerCommand),
    /// List images on this host
    Images(image::list::LsArgs),
    /// Remove images from this host
    Rmi(image::RemoveArgs),
    #[command(flatten)]
    TopImage(TopImageCommand),
    /// Show details of any object by name or ID
    Inspect(inspect::InspectAnyArgs),
    /// Stream events as they happen
    Events(events::EventsArgs),
    /// Open the dashboard in a browser
    Ui(ui::UiArgs),
    /// Show who did what and when
    Audit(crate::commands::audit::AuditArgs),
    /// Install a new swarm binary on all nodes, without SSH; see also "machine upgrade"
    Upgrade(crate::commands::upgrade::UpgradeArgs),
    /// Show information about this host and its cluster
    Info(info::InfoArgs),
    /// Show the client and daemon versions
    Version(version::VersionArgs),
    /// Log in to a registry
    Login(login::LoginArgs),
    /// Remove the stored credentials for a registry
    Logout(login::LogoutArgs),
    #[command(flatten)]
    Elsewhere(Elsewhere),
    /// Run the daemon for this host
    Daemon,
    /// Check this host and its ports to other nodes; exit with 1 if a check fails
    Doctor(doctor::DoctorArgs),
    /// Run a multi-host test cluster on this machine
    Dev,
    /// Print a shell completion script
    Completion {
        /// Shell to print the script for
        #[arg(value_enum)]
        shell: clap_complete::Shell,
    },
    /// Generate man pages, one per command
    Man(man::ManArgs),
    /// Print completion candidates, for the scripts of "swarm completion"
    #[command(name = "__complete", hide = true)]
    Complete(completion::CompleteArgs),
}

/// What docker has at the top and this program has not.
#[derive(Debug, Subcommand)]
pub enum Elsewhere {
    Builder(Unserved),
    Buildx(Unserved),
    Checkpoint(Unserved),

    Manifest(Unserved),
    Plugin(Unserved),
    Search(Unserved),
    Trust(Unserved),
}

pub async fn dispatch(command: Command, context: &Context) -> Result<()> {
    match command {
        Command::Cluster(command) | Command::Swarm(command) => doctor::run_checked(context, command).await,
        Command::Node(command) => node::run(context, command).await,
        Command::Machine(command) => crate::commands::machine::run(context, command).await,
        Command::Service(command) => service::run(context, command).await,
        Command::Deploy(args) => stack::project::run(context, args).await,
        Command::Undo(args) => crate::commands::backup::undo::run(&context.client().await?, args).await,
        Command::Compose(args) => Box::pin(stack::project::commands::run(context, *args)).await,
        Command::Db(args) => Box::pin(stack::project::commands::db::run(context, *args)).await,
        Command::GitRemote(command) => stack::project::git::run(context, command),
        Command::PortForward(args) => service::forward::run(&context.client().await?, args).await,
        Command::Debug(args) => service::one_off::debug(&context.client().await?, args).await,
        Command::Stack(command) => stack::run(context, command).await,
        Command::Task(command) => task::run(context, command).await,
        Command::Route(command) => route::run(context, command).await,
        Command::Network(command) => network::run(context, command).await,
        Command::Secret(command) => content::secret(context, command).await,
        Command::Config(command) => content::config(context, command).await,
        Command::Token(command) => token::run(context, command).await,
        Command::Volume(command) => volume::run(context, command).await,
        Command::Image(command) => image::run(context, command).await,
        Command::ImagePolicy(command) => crate::commands::image_policy::run(context, command).await,
        Command::Container(command) => containers::run(context, command).await,
        Command::System(command) => system::run(context, command).await,
        Command::Context(contexts::ContextCommand::Fallback(args)) => {
            crate::commands::context_fallback::run(args).await
        }
        Command::Context(command) => contexts::run(context, command),
        Command::Ps(args) => containers::list::ps(context, args).await,
        Command::TopContainer(command) => containers::run_top(context, command).await,
        Command::Images(args) => image::run(context, ImageCommand::Ls(args)).await,
        Command::Rmi(args) => image::run(context, ImageCommand::Rm(args)).await,
        Command::TopImage(command) => image::run(context, ImageCommand::Top(command)).await,
        Command::Inspect(args) => inspect::run(context, args).await,
        Command::Events(args) => events::run(context, args).await,
        Command::Ui(args) => ui::run(context, args, context.program.dashboard).await,
        Command::Audit(args) => crate::commands::audit::run(context, args).await,
        Command::Upgrade(args) => crate::commands::upgrade::run(context, args).await,
        Command::Info(args) => info::run(context, args).await,
        Command::Version(args) => version::run(context, args).await,
        Command::Login(args) => login::login(&context.client().await?, args).await,
        Command::Logout(args) => login::logout(args).await,
        Command::Elsewhere(command) => elsewhere(context, command),
        Command::Doctor(args) => doctor::run(context, args).await,
        Command::Man(args) => man::run(context.program, &args),
        Command::Complete(args) => {
            completion::run(context, args).await;
            Ok(())
        }
        Command::Daemon | Command::Dev | Command::Completion { .. } => Ok(()),
    }
}

fn elsewhere(context: &Context, command: Elsewhere) -> Result<()> {
    match command {
        Elsewhere::Builder(args)
        | Elsewhere::Buildx(args)
        | Elsewhere::Checkpoint(args)
        | Elsewhere::Manifest(args)
        | Elsewhere::Plugin(args)
        | Elsewhere::Search(args)
        | Elsewhere::Trust(args) => args.answer(context),
    }
}

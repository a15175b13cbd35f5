//! Opens the login link in the user's browser, without handing it to the machine's other users.

use std::io::Write as _;
use std::process::{Command, Stdio};

pub enum Opener {
    /// Other users can read the program's arguments, so the gateway must check who connects. That needs `/proc`.
    Linux(String),
    /// The link goes to `osascript` on standard input.
    MacOs,
    /// Other users cannot read arguments.
    Windows,
}

impl Opener {
    /// `None` without a desktop, and under sudo, where the browser would run as root.
    pub fn find() -> Option<Self> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let desktop = || variable("DISPLAY").or_else(|| variable("WAYLAND_DISPLAY")).map(|_| "xdg-open".to_owned());
        match std::env::consts::OS {
            _ if variable("SUDO_UID").is_some() => None,
            "macos" => Some(Self::MacOs),
            "windows" => Some(Self::Windows),
            _ => variable("BROWSER").or_else(desktop).map(Self::Linux),
        }
    }

    pub fn exposes_link(&self) -> bool {
        matches!(self, Self::Linux(_))
    }

    pub fn open(&self, link: &str) {
        let (program, arguments, input) = match self {
            Self::Linux(program) => (program.as_str(), vec![link], String::new()),
            Self::MacOs => ("osascript", vec![], format!("open location \"{link}\"\n")),
            Self::Windows => ("rundll32", vec!["url.dll,FileProtocolHandler", link], String::new()),
        };
        let start = || {
            let (reader, mut writer) = std::io::pipe()?;
            writer.write_all(input.as_bytes())?;
            let mut command = Command::new(program);
            command.args(arguments).stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
            crate::platform::detach(&mut command);
            tokio::process::Command::from(command).spawn()
        };
        if let Err(error) = start() {
            eprintln!("Cannot start {program}: {error}. Open the link in your browser.");
        }
    }
}

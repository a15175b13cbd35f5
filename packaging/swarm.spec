# Packs the tree that scripts/dist.sh has staged. rpmbuild derives the glibc requirement from the binary.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w6.gzdio

Name: swarm-engine
Version: %{swarm_version}
Release: %{swarm_revision}
Summary: Container orchestrator compatible with Docker Swarm
License: Apache-2.0
Requires: nftables >= 1.0.2
Requires: ca-certificates

%description
Deploys compose files across Linux hosts and serves the Docker Engine API.
The container runtime, the Raft store and an encrypted overlay network are
built in.

%install
cp -a "%{swarm_root}/." "%{buildroot}/"

%post
/usr/lib/swarm/package-hook installed

%preun
if [ "$1" = 0 ]; then /usr/lib/swarm/package-hook removing || true; fi

%postun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then systemctl daemon-reload || true; fi
if [ "$1" = 0 ] && [ -d /var/lib/swarm ]; then
    echo "swarm: kept /var/lib/swarm, which holds volumes and cluster state; delete it yourself if you do not need them" >&2
fi

%files
%defattr(-,root,root)
%config(noreplace) /etc/needrestart/conf.d/swarm.conf
/usr/bin/swarm
/usr/lib/swarm
/usr/lib/systemd/system/*
/usr/lib/sysusers.d/swarm.conf
/usr/share/bash-completion/completions/swarm
/usr/share/fish/vendor_completions.d/swarm.fish
/usr/share/swarm
/usr/share/zsh/site-functions/_swarm
%doc /usr/share/man/man1/*
%license /usr/share/doc/swarm-engine

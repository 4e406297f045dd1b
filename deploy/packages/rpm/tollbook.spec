# Packs the tree that deploy/packages/build has staged. The scripts do what those of the Debian
# package do, and use no macros of a distribution, because Debian's rpmbuild has none.

# Leave the files as they are: no stripping, no debug package and no links by build ID.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
# The examples' interpreters are not dependencies.
%global __requires_exclude_from ^/usr/share/

%global _buildhost reproducible
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
# SHA-256, which a system in FIPS mode requires.
%global _binary_filedigest_algorithm 8

Name: tollbook
Version: %{release_version}
Release: 1
Summary: MCP gateway with a tamper-evident audit log
License: Apache-2.0
Group: System Environment/Daemons
Packager: %{maintainer}
Requires: ca-certificates
Requires: glibc >= 2.28
Requires(post): coreutils, systemd
Requires(preun): systemd
Requires(postun): systemd

%description
Tollbook sits between AI clients and MCP servers, checks every tool call
against a policy, and records the decision and the outcome. Auditors can
verify the log offline with tollbook-verify.

Installing the package starts one node that listens on loopback only.

%install
cp -a "%{staged}/." "%{buildroot}"

%post
systemd-sysusers tollbook.conf || exit 1

# This enables the service at the first installation, and respects `systemctl disable` later.
if [ "$1" -eq 1 ]; then
  systemctl --no-reload enable tollbook.service >/dev/null 2>&1 || true
fi

[ -d /run/systemd/system ] || exit 0
. deploy/packages/restart-service
# A disabled service is restarted only if it is running.
if systemctl --quiet is-enabled tollbook.service; then
  restart_service systemctl restart
else
  restart_service systemctl try-restart
fi

%preun
# An upgrade does not stop the service here: the new package has already restarted it.
if [ "$1" -eq 0 ]; then
  systemctl --no-reload disable tollbook.service >/dev/null 2>&1 || true
  if [ -d /run/systemd/system ]; then
    systemctl stop tollbook.service >/dev/null || true
  fi
fi

%postun
[ "$1" -eq 0 ] || exit 0
if [ -d /run/systemd/system ]; then
  systemctl --system daemon-reload >/dev/null || true
fi
# An audit log may be under a retention duty, so only an operator deletes it.
if [ -d /var/lib/tollbook ]; then
  echo "Tollbook's data is kept: /var/lib/tollbook still holds the audit log and the keys."
  echo "The user 'tollbook', which owns the data, is kept too. To delete both permanently, run:"
  echo "  rm -r /var/lib/tollbook && userdel tollbook"
fi

# The data directory is not listed: systemd creates it at the first start.
%files
%defattr(-,root,root,-)
%dir /etc/tollbook
%config(noreplace) /etc/tollbook/tollbook.toml
/usr/bin/tollbook
/usr/bin/tollbook-verify
/usr/lib/systemd/system/tollbook.service
/usr/lib/sysusers.d/tollbook.conf
/usr/share/bash-completion
/usr/share/fish
/usr/share/zsh
%doc /usr/share/doc/tollbook
%doc /usr/share/man/man1/*
%license /usr/share/licenses/tollbook

%changelog
* %{release_day} %{maintainer} - %{release_version}-1
- Release %{release_version}. CHANGELOG.md lists the changes.

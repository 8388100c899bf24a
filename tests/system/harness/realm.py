"""A Kerberos realm with an MIT KDC on loopback. All its files are in a temporary directory."""

import contextlib
import socket
import subprocess
import tempfile

from harness.ensemble import free_ports
from harness.process import eventually, run

AES_TYPES = [
    "aes256-cts-hmac-sha1-96",
    "aes128-cts-hmac-sha1-96",
    "aes256-cts-hmac-sha384-192",
    "aes128-cts-hmac-sha256-128",
]
REALM = "EXAMPLE.ORG"
# The users of this realm can get tickets for the services of REALM.
TRUSTED_REALM = "PARTNER.ORG"
SERVICE = "zookeeper/localhost"


class Realm(contextlib.ExitStack):
    """Starts the KDC, and calls `setenv` with the variables that select it."""

    def __init__(self, setenv):
        super().__init__()
        self.dir = self.enter_context(tempfile.TemporaryDirectory(prefix="keepright-realm-"))
        self.config, (port,) = f"{self.dir}/krb5.conf", free_ports(1)
        realms = [REALM, TRUSTED_REALM]
        with open(self.config, "w") as file:
            file.write(
                f"[libdefaults]\ndefault_realm = {REALM}\ndns_lookup_kdc = false\n"
                f'dns_canonicalize_hostname = false\nqualify_shortname = ""\nrdns = false\n'
                f"[kdcdefaults]\nkdc_listen = 127.0.0.1:{port}\nkdc_tcp_listen = 127.0.0.1:{port}\n"
                f"[domain_realm]\nlocalhost = {REALM}\n"
                f"[logging]\nkdc = FILE:{self.dir}/kdc.log\n[realms]\n"
            )
            for realm in realms:
                file.write(
                    f"{realm} = {{\nkdc = 127.0.0.1:{port}\ndatabase_name = {self.dir}/{realm}\n"
                    f"key_stash_file = {self.dir}/{realm}.stash\n"
                    f"supported_enctypes = {' '.join(AES_TYPES)}\n}}\n"
                )
        setenv("KRB5_CONFIG", self.config)
        setenv("KRB5_KDC_PROFILE", self.config)
        setenv("KRB5CCNAME", f"FILE:{self.dir}/tickets")
        for realm in realms:
            run("kdb5_util", "-r", realm, "create", "-s", "-P", "master")
            self.admin("addprinc", "-pw", "trust", f"krbtgt/{REALM}@{TRUSTED_REALM}", realm=realm)
        command = ["krb5kdc", "-n", "-r", REALM, "-r", TRUSTED_REALM]
        self.kdc = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        self.callback(self.stop_kdc)

        def is_listening():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        eventually(is_listening, "the KDC listens")

    def stop_kdc(self):
        self.kdc.kill()
        self.kdc.wait(10)

    def admin(self, *query, realm=REALM):
        run("kadmin.local", "-r", realm, *query)

    def keytab(self, principal):
        return f"{self.dir}/{principal.replace('/', '-')}.keytab"

    def add(self, *principals):
        """Create principals, each with a keytab of its own."""
        for principal in principals:
            realm = principal.partition("@")[2] or REALM
            self.admin("addprinc", "-randkey", "+requires_preauth", principal, realm=realm)
            self.admin("ktadd", "-k", self.keytab(principal), principal, realm=realm)

    def kinit(self, principal):
        """Replace the tickets of this process with a ticket-granting ticket of `principal`."""
        run("kinit", "-k", "-t", self.keytab(principal), principal)

    def jaas(self, section, principal):
        """Write a JAAS file that logs in with the keytab of `principal`, and return its path."""
        path = f"{self.keytab(principal)}.jaas"
        with open(path, "w") as file:
            file.write(
                f"{section} {{\n  com.sun.security.auth.module.Krb5LoginModule required\n"
                f'  useKeyTab=true keyTab="{self.keytab(principal)}" storeKey=true\n'
                f'  useTicketCache=false principal="{principal}@{REALM}";\n}};\n'
            )
        return path

    def java_options(self, section, principal):
        return [
            f"-Djava.security.auth.login.config={self.jaas(section, principal)}",
            f"-Djava.security.krb5.conf={self.config}",
        ]

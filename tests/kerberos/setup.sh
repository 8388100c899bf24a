# Sourced by the scripts that need a Kerberos realm, after tests/clients/setup.sh. It installs MIT
# Kerberos, and sets PYTHON to an interpreter whose kazoo can log in with it.
export DEBIAN_FRONTEND=noninteractive PATH="$PATH:/usr/sbin"
needs /usr/sbin/krb5kdc krb5-kdc
needs /usr/sbin/kadmin.local krb5-admin-server
needs /usr/bin/kinit krb5-user
needs /usr/bin/krb5-config libkrb5-dev gcc
venv kerberos kazoo==2.11.0 pure-sasl==0.6.2 pykerberos==1.2.4
PYTHON="$VENV/bin/python"
export PYTHONPATH="$HERE:$HERE/../clients:$HERE/../kazoo:$HERE/../kerberos"

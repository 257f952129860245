# Three pods on OpenShift whose users sign in with their Active Directory password.
ldap:
  urls: [ldaps://dc1.example.com, ldaps://dc2.example.com]
  ca: {configMapName: directory-ca}
  bindDn: holdfast@example.com
  secretName: directory
  userBases: ["ou=people,dc=example,dc=com"]
  userFilter: (&(objectCategory=person)(sAMAccountName=%s))
  groupBases: ["ou=groups,dc=example,dc=com"]
  egress:
    to: [{ipBlock: {cidr: 192.0.2.0/28}}]

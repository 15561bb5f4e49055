/** The programs of other projects that gates need. `.ci/run` installs them. */

/**
 * Each entry begins with its source. `apt` is followed by packages of Debian, and `pip` by a variable, a Python and a file of requirements.
 * `conda` is followed by a variable, a package of conda-forge, and the path in the package that the variable names.
 */
const installs: readonly (readonly [gates: RegExp, install: string])[] = [
  [/^servers\/.*databases/, 'conda MYSQLD mysql-server bin/mysqld'],
  [/^servers\/workflows/, 'conda ACTIONLINT actionlint bin/actionlint'],
  [/deployment-/, 'conda HELM kubernetes-helm bin/helm'],
  [/^postgres-current$/, 'conda POSTGRES_CURRENT postgresql bin'],
  [/replicated-peers/, 'conda RABBITMQ_BIN rabbitmq-server bin'],
  [/./, 'apt iproute2 e2fsprogs curl openssl'],
  // These are small, and the tests of many guides use them.
  [
    /^(?:package|servers|downloads|bench|processes)\b/,
    'apt mosquitto mosquitto-clients python3-paho-mqtt netcat-openbsd socat',
  ],
  [/^downloads\/(?:java|bridge-)|^bench$/, 'apt maven'],
  [/^servers\/registry-|^bench$/, 'apt zookeeper'],
  [/^servers\/(?:registry-|etcd)|^bench$/, 'apt etcd-server'],
  [/^servers\/.*(?:databases|sql|registry-)|^bench$/, 'apt mariadb-server'],
  [/^servers\/.*(?:databases|sql|registry-)|^package$|^bench$/, 'apt postgresql'],
  [/^servers\/databases/, 'apt pgbouncer'],
  [/^servers\/(?:bridge-.*http|history-)/, 'apt influxdb clickhouse-server'],
  [/^processes\/jobs\//, 'apt haproxy'],
  [/^servers\/bridge-jetstream|\bbench\b/, 'apt nats-server'],
  [/^servers\/bridge-redis|\bbench\b/, 'apt redis-server'],
  [/^servers\/(?:browser|console)/, 'apt chromium'],
  [/^servers\/.*device/, 'apt libcoap3-bin python3-pymodbus python3-serial-asyncio'],
  [/^servers\/proxies/, 'apt haproxy nginx libnginx-mod-stream python3'],
  [/^(?:servers|downloads)\/deployment/, 'apt prometheus docker-compose systemd'],
  [/^servers\/languages/, 'pip CLIENTS_PYTHON python3 test/servers/languages/requirements.txt'],
  // The gateway's OPC UA library fails from Python 3.14 on, so it gets the Python of Debian.
  [/^servers\/thingsboard/, 'apt python3-venv'],
  [/^servers\/thingsboard/, 'pip THINGSBOARD_PYTHON /usr/bin/python3 test/servers/thingsboard/requirements.txt'],
];

/** What the gates with these names need, as lines for `.ci/run`. */
export function listInstalls(gates: readonly string[]): string[] {
  return installs.flatMap(([pattern, install]) => (gates.some((name) => pattern.test(name)) ? install : []));
}

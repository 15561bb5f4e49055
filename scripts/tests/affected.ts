/** Selects the tests that a change calls for. All paths are relative to the root of the checkout. */
import { posix } from 'node:path';

/**
 * The changed test files, and the tests of each changed directory. Those are in the same directory below `test`, or in its nearest parent
 * that has any. A changed page selects the test of the links.
 */
export function findUnitTests(changed: readonly string[], tests: readonly string[]): string[] {
  const directories = new Set(tests.map((path) => posix.dirname(path)));
  const select = (path: string): string | undefined => {
    if (path.endsWith('.md')) return 'test/docs/links.test.ts';
    if (path.endsWith('.test.ts')) return path;
    let directory = posix.join('test', posix.dirname(path).replace(/^(?:src|test)(?:\/|$)/, ''));
    while (directory !== 'test' && !directories.has(directory)) directory = posix.dirname(directory);
    // The tests at the top are about the whole source.
    return directory === 'test' ? undefined : directory;
  };
  const selected = new Set(changed.map(select));
  return tests.filter((path) => selected.has(path) || selected.has(posix.dirname(path)));
}

const connectors = 'src/features/bridges/connectors';
const protocols = 'src/features/devices/protocols';

/**
 * The code that talks to the third-party program of each test: its connector, back end or protocol. The tests run the built package, so their
 * imports do not show it.
 */
const ownPaths: readonly (readonly [test: RegExp, paths: readonly string[]])[] = [
  [/bridge-(?:databases\/)?http/, [`${connectors}/http/`]],
  [/bridge-(?:databases\/)?sql/, [`${connectors}/sql/`]],
  [/bridge-jetstream/, [`${connectors}/jetstream-`]],
  [/bridge-kafka/, [`${connectors}/kafka/`, `${connectors}/lz4-`, 'test/servers/kafka/']],
  [/bridge-(?:mosquitto|mqtt)/, ['src/features/bridges/mqtt/']],
  [/bridge-redis/, [`${connectors}/redis-`]],
  [/bridge-rocketmq/, [`${connectors}/rocketmq/`, 'test/servers/rocketmq/']],
  [/browser-client/, ['src/clients/browser/', 'src/console/clients/']],
  [/console/, ['web/', 'scripts/forms/']],
  [/deployment/, ['deploy/']],
  [/device-clients|devices-guide/, ['src/features/devices/network/']],
  [/device-sessions|write-a-device/, ['src/features/devices/gateway/', 'src/features/devices/session/']],
  [/edge-and-hub/, ['src/features/edge/', 'examples/edge']],
  [/from-mosquitto/, ['src/cli/import/']],
  [/history-databases/, ['src/features/history/databases/']],
  [/http-sessions/, ['src/console/access/']],
  [/java|languages\./, ['src/node/guests/', 'docs/guide/languages.md', 'test/servers/spring/']],
  [/(?:languages|proxies)-workers/, ['src/features/workers/', 'src/clients/http/', 'examples/workers/']],
  [/languages/, ['test/servers/languages/']],
  [/\/mqtt-(?!sql)/, ['src/features/broker/', 'src/io/mqtt/']],
  [/mqtt-sql-login/, ['src/features/broker/logins/']],
  [/proxies/, ['src/io/transport/']],
  [/scalecube/, ['src/cluster/rpc/serving/scalecube-', 'src/node/logins/scalecube-']],
  [/scalecube|rsocket-js/, ['src/io/transport/rsocket-websocket', 'src/io/transport/websocket-detector']],
  [/servers\/databases/, ['src/io/sql/', 'src/state/registry/external/sql/']],
  [/servers\/registry-/, ['src/state/registry/external/']],
  [/thingsboard/, [`${protocols}/thingsboard/`, 'test/servers/thingsboard/']],
  [/workflows/, ['.github/']],
];

/** Whether a change touches what a test with a third-party program is about: its own code, its helpers, or a page that it runs. */
export function isServerTestAffected(path: string, text: string, changed: readonly string[]): boolean {
  const own = ownPaths.flatMap(([test, paths]) => (test.test(path) ? paths : []));
  const isHelper = (one: string): boolean => one.startsWith('test/servers/') && text.includes(posix.basename(one));
  return changed.some(
    (one) =>
      one === path ||
      own.some((prefix) => one.startsWith(prefix)) ||
      isHelper(one) ||
      (one.endsWith('.md') && text.includes(`'${one}'`)),
  );
}

const lowerLayers = /^src\/(?:base|config|io|cluster|expression|host|state)\/|^package-lock\.json$/;

/** Whether a change is in code that all connectors or all external registries run on. One server of each kind then stands for the others. */
export function isBelowConnectors(changed: readonly string[]): boolean {
  return changed.some((path) => lowerLayers.test(path) || path.startsWith('src/features/bridges/'));
}

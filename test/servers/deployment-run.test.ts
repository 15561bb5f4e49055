import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { IStatefulSet } from 'kubernetes-models/apps/v1/StatefulSet';
import type { IContainer } from 'kubernetes-models/v1/Container';
import { parse, parseAllDocuments } from 'yaml';
import { freePort } from '../../bench/harness/ports.js';
import { eventually, type Program } from '../integration/process-fixture.js';
import { RealBrokers } from '../integration/real-brokers.js';
import { UserFolder } from '../package/user-folder.js';
import { buildImage, type Image } from './deployment/image.js';
import { createMachines, type Machine, secret } from './deployment/machine.js';
import { readNamedBlock } from '../docs/snippets.js';
import { skipBecause, skipWithout } from './needs.js';

interface ComposeService {
  readonly command: readonly string[];
  readonly environment: Record<string, string>;
  readonly healthcheck: { readonly test: readonly string[] };
}

const read = (path: string): string => readFileSync(path, 'utf8');
const nodeFile = readNamedBlock('docs/guide/production.md', 'node.yaml');
const accountFile = readNamedBlock('docs/guide/monitoring.md', 'monitoring.yaml');
const login = { username: 'sensor', password: secret, protocolVersion: 4 } as const;

describe('the build of the Dockerfile', function deployments() {
  this.timeout(600_000);
  const real = new RealBrokers();
  let folder: UserFolder | undefined;
  let image: Image;
  let machines: ReturnType<typeof createMachines>;
  before(async function build() {
    if (process.platform !== 'linux') skipBecause(this, 'only Linux has many loopback addresses');
    folder = new UserFolder();
    image = await buildImage(folder);
  });
  after(() => folder?.remove());
  beforeEach(() => void (machines = createMachines()));
  afterEach(() => Promise.all(machines.map((machine) => machine.stop())));

  it('runs as the services of Compose, and Prometheus scrapes them and fires an alert', async function compose() {
    skipWithout(this, ['prometheus', '--version']);
    const nodes = await startServices(machines, image);
    const query = await startPrometheus(machines);
    const until = (text: string): Promise<void> => eventually(text, async () => (await query(text)).length > 0, 60_000);
    await until('count(scalebus_members == 3 and count_over_time(scalebus_members[1m]) > 1) == 3');
    const dashboard = read('deploy/grafana-dashboard.json')
      .replaceAll('$__rate_interval', '1m')
      .replaceAll('$job', 'scalebus')
      .replaceAll('$instance', '.*');
    const panels = await Promise.all(
      Array.from(dashboard.matchAll(/"expr":(".*?[^\\]")/g), ([, text = '']) => query(JSON.parse(text) as string)),
    );
    assert.deepEqual(
      panels.slice(0, 6).map(({ length }) => length > 0),
      [true, true, true, true, true, true],
    );
    assert.deepEqual(await query('ALERTS{alertstate="firing"}'), []);

    const absent = await real.connect(`mqtt://${machines[0].host}`, { ...login, clientId: 'absent', clean: false });
    await absent.subscribeAsync('n', { qos: 1 });
    await absent.endAsync();
    const writer = await real.connect(`mqtt://${machines[1].host}`, login);
    await Promise.all(Array.from({ length: 1010 }, () => writer.publishAsync('n', 'x', { qos: 1 })));
    await writer.endAsync();
    await until('ALERTS{alertname="ScalebusMqttDrops",alertstate="firing"}');
    nodes[2]?.kill('SIGKILL');
    await until('count(ALERTS{alertname=~"ScalebusNode(Down|Missing)"}) == 2');
  });

  it('runs as the pods of Kubernetes, whose rolling restart loses no report and no output of a rule', async () => {
    const { args = [], env = [], lifecycle, ...probes } = readContainer();
    const secrets: Record<string, string> = { key: secret, 'http-users': `admin=${secret}` };
    const startPod = async (machine: Machine, at: number): Promise<Program> => {
      const variables = env.map(({ name, value = '$(SCALEBUS_NAME)', valueFrom }) => {
        const key = valueFrom?.secretKeyRef?.key;
        return [
          name,
          key === undefined ? value.replace('$(SCALEBUS_NAME)', `scalebus-${at}`) : (secrets[key] ?? ''),
        ] as const;
      });
      machine.env = { ...image.env, ...Object.fromEntries(variables) };
      const pod = machine.start([...image.entry, ...args]);
      for (const probe of [probes.startupProbe, probes.livenessProbe, probes.readinessProbe]) {
        await machine.probe(pod, probe?.httpGet?.path);
      }
      return pod;
    };
    const pods = await Promise.all(machines.map(startPod));
    const scalebus = (line: string): Promise<string> => machines[0].ask(line);
    const rule = 'kind: rule\nname: r\nfrom: /device/*/*/message/**\nselect: { out: value.properties.n }\nto: /out';
    machines[0].folder.write('rule.yaml', rule);
    await scalebus('apply --file rule.yaml --wait');
    await scalebus('stream define all --topic /device/** --topic /out --copies 2');
    let sent = 0;
    for (const [at, machine] of machines.entries()) {
      const device = await real.connect(`mqtt://${machines.at(at - 1)?.host}`, login);
      const reports: Promise<unknown>[] = [];
      const timer = setInterval(
        () => reports.push(device.publishAsync('meter/m/report', `{"n":${(sent += 1)}}`, { qos: 1 })),
        2,
      );
      real.onEnd(() => clearInterval(timer));
      await machine.run(lifecycle?.preStop?.exec?.command ?? []);
      assert.equal(await pods[at]?.exit(), 0);
      await startPod(machine, at);
      clearInterval(timer);
      await Promise.all(reports);
      await device.endAsync();
    }
    let records = '';
    await eventually(
      'the last output is recorded',
      async () => {
        records = await scalebus('stream read all --from start --until-now --json');
        return records.includes(`"out":${sent}}`);
      },
      60_000,
    );
    for (const found of [records.match(/"n":\d+/g), records.match(/"out":\d+/g)]) {
      assert.deepEqual([found?.length, new Set(found).size], [sent, sent], pods.map(({ errors }) => errors).join(''));
    }
  });

  it('runs as the unit of systemd with the file of the guide, and reloads', async () => {
    const unit = read('deploy/scalebus.service').replace('%S', '/var/lib');
    const words = (key: string): string[] => new RegExp(`^${key}=(.*)`, 'm').exec(unit)?.[1]?.split(' ') ?? [];
    const nodes = machines.map((machine, at) => {
      const pairs = words('Environment').map(
        (pair) => pair.replace('%H', `Host-${at}.example`).split('=') as [string, string],
      );
      // One process for each core would be too many on a large machine.
      const own = { PATH: image.env['PATH'] ?? '', SCALEBUS_KEY: secret, SCALEBUS_PROCESSES: '2' };
      machine.env = { ...Object.fromEntries(pairs), ...own };
      machine.folder.write(
        'etc/scalebus/node.yaml',
        machine.localize(nodeFile.replaceAll(': 10.0.0.1', `: 10.0.0.${at + 1}`)),
      );
      return machine.start(words('ExecStart'));
    });
    for (const node of nodes) await node.until(/^mqtt .*^mqtt /ms, 0, 120_000);
    const [[first], [node]] = [machines, nodes];
    await first.ask('registry put /a kept');
    const pid = read(`${first.folder.path}/pid`).trim();
    await first.run(words('ExecReload').map((word) => word.replace('$MAINPID', pid)));
    await node?.until(/^stopped Host-0\.example$.*^stopped Host-0\.example\.2$.*^mqtt /ms, 0, 240_000);
    assert.match(await first.ask('registry get /a'), /kept/);
    process.kill(Number(pid), 'SIGTERM');
    assert.equal(await node?.exit(Number(words('TimeoutStopSec')[0]) * 1000), 0);
  });
});

function readContainer(): IContainer {
  const set = parseAllDocuments(read('deploy/kubernetes.yaml')).at(-1)?.toJS() as IStatefulSet;
  return set.spec?.template.spec?.containers[0] ?? assert.fail('the pod has no container');
}

function startServices(machines: readonly Machine[], image: Image): Promise<readonly Program[]> {
  const text = read('deploy/compose.yaml')
    .replaceAll(/\$\{\w+:\?.*?\}/g, secret)
    .replaceAll(/\$\{\w+:-\}/g, "''");
  const { services } = parse(text, { merge: true }) as { readonly services: Record<string, ComposeService> };
  return Promise.all(
    Object.values(services).map(async ({ command, environment, healthcheck }, at) => {
      const machine = machines[at] ?? assert.fail();
      machine.env = { ...image.env, ...environment };
      const node = machine.start([...image.entry, ...command]);
      await machine.probe(node);
      await machine.run(healthcheck.test.slice(1));
      return node;
    }),
  );
}

/** Resolves with a function that returns the series of a query. */
async function startPrometheus(
  machines: ReturnType<typeof createMachines>,
): Promise<(query: string) => Promise<readonly unknown[]>> {
  const [first] = machines;
  first.folder.write('monitoring.yaml', accountFile);
  await first.ask('apply --file monitoring.yaml --wait');
  const config = read('deploy/prometheus.yaml')
    .replaceAll('15s', '1s')
    .replaceAll(/127\.0\.0\.1:778(\d)/g, (_all, at: string) => `${machines[Number(at)]?.host}:7780`);
  first.folder.write('prometheus.yaml', config);
  first.folder.write('prometheus-alerts.yaml', read('deploy/prometheus-alerts.yaml'));
  first.folder.write('prometheus-password', `${secret}\n`);
  const address = `${first.host}:${await freePort()}`;
  const server = first.start([
    'prometheus',
    '--config.file=prometheus.yaml',
    '--storage.tsdb.path=series',
    `--web.listen-address=${address}`,
  ]);
  await eventually('Prometheus is ready', () => server.errors.includes('Server is ready'), 60_000);
  return async (query) => {
    const answer = await fetch(`http://${address}/api/v1/query?query=${encodeURIComponent(query)}`);
    assert.ok(answer.ok, query);
    return ((await answer.json()) as { readonly data: { readonly result: readonly unknown[] } }).data.result;
  };
}

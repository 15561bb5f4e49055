import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type LogFields, silentLogger } from '../../src/base/logger.ts';
import { bytesToText } from '../../src/base/text.ts';
import { defineEvent } from '../../src/cluster/bus/define-event.ts';
import { SimBrokers } from '../testing/scenarios/broker/sim-brokers.ts';
import { invokeOnNode } from '../../src/host/operations-service/operations-contract.ts';
import { healthOf, type HealthCheck, healthChecks } from '../../src/host/node-health.ts';
import { GrowingBacklogs } from '../../src/host/growing-backlogs.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { readMetricLines } from '../../src/io/metrics/metrics-page.ts';
import { ProcessMetrics } from '../../src/io/metrics/process-metrics.ts';
import { WatchedFiles } from '../../src/io/nodejs/watched-files.ts';
import { watchCertificates } from '../../src/io/tls/certificates.ts';
import { readValidities } from '../../src/io/tls/used-certificates.ts';
import { Caller } from '../../src/node/logins/caller.ts';
import { createLogins } from '../../src/node/logins/node-logins.ts';
import type { NodeOptions } from '../../src/node/options/node-options.ts';
import { compareVoters } from '../../src/state/registry/embedded/voter-warnings.ts';
import { stateLimits } from '../../src/state/registry/machine/replicated-state.ts';
import { SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';
import { BridgeLab } from '../features/bridges/bridge-lab.ts';
import { RolloutSite } from '../features/rollouts/rollout-site.ts';
import { receiverOf, ReceiverSite, ruleOf } from '../features/rules/receivers/receiver-site.ts';
import { Plant } from '../state/resources/plant.ts';
import { type Health, readHealth } from './read-health.ts';

const three = ['a', 'b', 'c'];
const dayMs = 86_400_000;
const measured = (options: NodeOptions = {}): NodeOptions => ({
  data: 'data',
  metrics: new ProcessMetrics(),
  ...options,
});
const startOne = (options?: NodeOptions): Promise<Plant> => Plant.of({ a: measured(options) });
const readPem = (name: string): string => readFileSync(`test/fixtures/tls/${name}.pem`, 'utf8');
const expiryOf = (pem: string): number => Date.parse(new X509Certificate(pem).validTo);

async function restart(cluster: SimCluster, name: string, options = withReplication(three)): Promise<void> {
  if (cluster.running.includes(name)) await cluster.settle(cluster.stop(name));
  await cluster.settle(cluster.start(name, measured(options)));
}

async function startThree(): Promise<SimCluster> {
  const cluster = new SimCluster(1, three);
  await cluster.settle(Promise.all(three.map((name) => cluster.start(name, measured(withReplication(three))))));
  await cluster.pass(5000);
  await cluster.settle(cluster.node('a').streams.define('orders'));
  await untilHealthy(cluster);
  return cluster;
}

function setTime(cluster: SimCluster, timeMs: number): void {
  cluster.network.machine('a').loop.setWallClock(timeMs - cluster.simulator.wallMs());
}

function leaveFree(cluster: SimCluster, share: number): void {
  const { faults, names } = cluster.disk('a');
  faults.totalBytes = Math.ceil(names.usedBytes / (1 - share));
}

/** Looks every 5 s of simulated time. */
async function until(cluster: SimCluster, isSeen: (health: Health) => boolean, looksMax = 100): Promise<void> {
  for (let looks = 1; ; looks += 1) {
    await cluster.pass(5000);
    const health = await readHealth(cluster);
    if (isSeen(health)) return;
    assert.ok(looks < looksMax, JSON.stringify(health));
  }
}

function isHealthy({ fails, printed, problems, levels }: Health): boolean {
  return !fails && !printed.includes('needs attention') && problems === '' && levels.length === 0;
}

function untilHealthy(cluster: SimCluster): Promise<void> {
  return until(cluster, isHealthy);
}

/** Waits until the command, its exit code, the console and the metric all show a finding of the check. */
type See = (cluster: SimCluster, text: RegExp, level?: 'notice') => Promise<void>;

async function killOne(see: See, text: RegExp): Promise<SimCluster> {
  const cluster = await startThree();
  cluster.kill('c', 'reset');
  await see(cluster, text);
  await restart(cluster, 'c');
  return cluster;
}

/** Each causes a fault, sees it, and ends its cause. */
const faults: Record<HealthCheck, (see: See) => Promise<SimCluster>> = {
  backlog: async (see) => {
    const plant = await startOne();
    const stream = await plant.settle(plant.node('a').streams.define('orders'));
    await plant.settle(stream.append(0));
    await plant.settle(stream.consumer('billing').acknowledge(1));
    for (const value of [1, 2, 3]) {
      await plant.settle(stream.append(value));
      await plant.pass(60_000);
    }
    assert.ok(isHealthy(await readHealth(plant)));
    await see(plant, /backlog of consumer billing of orders.*3 events/, 'notice');
    stream.consumer('billing').handle(() => undefined);
    return plant;
  },
  bridge: async (see) => {
    const lab = await new BridgeLab().open({ backup_server: [] }, measured({ registry: true }));
    lab.cluster.network.faults.isolate('t0');
    lab.publish(1);
    await see(lab.cluster, /bridge up.*cannot write/);
    lab.cluster.network.faults.heal();
    return lab.cluster;
  },
  broker: async (see) => {
    const brokers = new SimBrokers(1, three, {}, { ...withReplication(['a']), copies: 3 });
    await brokers.open(['a'], '', measured());
    await see(brokers.cluster, /MQTT broker/);
    for (const name of ['b', 'c']) await brokers.open([name], '', measured());
    return brokers.cluster;
  },
  certificate: async (see) => {
    const plant = await startOne();
    const files = new WatchedFiles(plant.node('a').parts);
    // Only the first of these authorities expires with the certificate.
    const [cert, ca] = [readPem('node-a'), readPem('cluster-ca') + readPem('device-ca')];
    await watchCertificates(files, { cert, ca, key: readPem('node-a-key') }, () => undefined);
    const startMs = Date.parse(new X509Certificate(cert).validFrom);
    setTime(plant, startMs - dayMs);
    await see(plant, /certificate CN=node-a \(cert\).*not valid before/);
    // The second authority begins later.
    setTime(plant, startMs);
    await untilHealthy(plant);
    setTime(plant, expiryOf(cert) - 22 * dayMs);
    await untilHealthy(plant);
    setTime(plant, expiryOf(cert) - 20 * dayMs);
    await see(plant, /certificate CN=node-a \(cert\).*expires at/, 'notice');
    await see(plant, /certificate .* in .* \(ca\).*expires at/, 'notice');
    setTime(plant, expiryOf(cert));
    await see(plant, /certificate CN=node-a \(cert\).*expired at/);
    assert.deepEqual(
      plant
        .node('a')
        .metricsText()
        .match(/(?<=^scalebus_certificate_expiry_seconds.*)\(\w+\)(?="\} -)/gm),
      ['(cert)'],
    );
    files.stop();
    return plant;
  },
  clock: async (see) => {
    const cluster = await startThree();
    setTime(cluster, cluster.simulator.wallMs() + 365 * dayMs);
    await see(cluster, /clock of node a/);
    setTime(cluster, cluster.simulator.wallMs());
    return cluster;
  },
  data: async (see) => {
    const plant = await startOne();
    await plant.apply('{ kind: stream, name: orders, topics: [/orders] }');
    leaveFree(plant, 0);
    await plant.pass(6000);
    plant.node('a').bus.publish('/orders', 1);
    await see(plant, /stream orders/);
    plant.disk('a').faults.totalBytes = 2 ** 40;
    await plant.pass(6000);
    plant.node('a').bus.publish('/orders', 2);
    return plant;
  },
  degraded: async (see) => {
    const cluster = await startThree();
    const stream = await cluster.settle(cluster.node('a').streams.open('orders'));
    const disk = cluster.disk('c').faults;
    const { delayMaxMs } = disk;
    disk.delayMaxMs = 600;
    for (let value = 0; value < 40; value += 1) {
      await cluster.settle(stream.append(value));
      await cluster.pass(100);
    }
    await see(cluster, /node c\b/);
    disk.delayMaxMs = delayMaxMs;
    return cluster;
  },
  disk: async (see) => {
    const plant = await startOne();
    const stream = await plant.settle(plant.node('a').streams.define('orders'));
    await plant.settle(stream.append(new Uint8Array(500_000)));
    leaveFree(plant, 0.15);
    await see(plant, /disk of node a: Only/, 'notice');
    leaveFree(plant, 0.06);
    await see(plant, /disk of node a.*nearly full/);
    leaveFree(plant, 0.01);
    await see(plant, /disk of node a.*is full/);
    plant.disk('a').faults.totalBytes = 2 ** 40;
    return plant;
  },
  edge: async (see) => {
    const cluster = new SimCluster(1, ['a', 'hub']);
    const key = 'the key of the first edge';
    const startHub = (own: string): Promise<void> =>
      restart(cluster, 'hub', { seeds: [], key: 'the key of the hub itself', accounts: { edge1: { key: own } } });
    await startHub('another key than the edge has');
    await restart(cluster, 'a', { registry: true, seeds: [], edge: { hub: ['hub:7700'], name: 'edge1', key } });
    await see(cluster, /connection of this edge with its hub/);
    await startHub(key);
    return cluster;
  },
  link: async (see) => {
    const plant = await Plant.of({ a: measured(), b: measured(), c: measured() });
    plant.network.faults.cut('b', 'c');
    plant.network.faults.cut('c', 'b');
    await see(plant, /link from . to .*goes through node a/);
    plant.network.faults.heal();
    return plant;
  },
  memory: async (see) => {
    const plant = new Plant(1, ['a']);
    let residentBytes = 0;
    plant.readHeap = () => ({ liveBytes: 0, limitBytes: 256e6 });
    plant.readMemory = () => ({ residentBytes, externalBytes: residentBytes, limitBytes: 1e6 });
    const { devices } = await plant.add('a', measured());
    const put = (name: string): Promise<unknown> =>
      plant.settle(devices.put(name, { settings: { s: 'x'.repeat(15_000) } }));
    for (const name of ['p/a', 'p/b']) await put(name);
    residentBytes = 990_000;
    await plant.pass(2000);
    await assert.rejects(put('p/c'), { code: 'overloaded' });
    await see(plant, /heap.*records of devices/);
    residentBytes = 0;
    return plant;
  },
  receiver: async (see) => {
    const site = await ReceiverSite.start(['a'], 1, measured());
    await site.apply(ruleOf('hot'), receiverOf('chat'));
    site.answer = () => 404;
    await site.send('/hot/b1', 1);
    await see(site.plant, /receiver chat/);
    site.answer = () => 200;
    return site.plant;
  },
  registry: (see) => killOne(see, /voter c:7700/),
  'registry-size': async (see) => {
    const plant = await startOne({ registry: true });
    const { registry } = plant.node('a');
    const { bytesMax } = stateLimits;
    Object.assign(stateLimits, { bytesMax: 500_000 });
    try {
      await plant.settle(registry.put('/large', 'x'.repeat(420_000)));
      await see(plant, /size of the registry.*8\d %/, 'notice');
      await plant.settle(registry.put('/more', 'x'.repeat(100_000)));
      await see(plant, /size of the registry.*refuses/);
      await plant.settle(registry.delete('/large'));
      await untilHealthy(plant);
    } finally {
      Object.assign(stateLimits, { bytesMax });
    }
    return plant;
  },
  replicas: (see) => killOne(see, /stream orders \(2 of 3\)/),
  resource: async (see) => {
    const plant = await startOne();
    const { startup } = plant.node('a');
    let trouble: string | undefined = 'it is dry';
    plant.resources.define('pump', {
      check: () => undefined,
      start: () => ({ stop: () => undefined, trouble: () => trouble }),
    });
    await plant.apply('{ kind: pump, name: p }');
    await see(plant, /pump\/p.*it is dry/);
    trouble = undefined;
    await untilHealthy(plant);
    startup.add('cache', Promise.reject(new Error('it is cold')));
    await see(plant, /cache.*it is cold/);
    startup.add('cache', Promise.resolve());
    return plant;
  },
  rollout: async (see) => {
    const site = await RolloutSite.start(['a'], undefined, measured());
    site.device('a', 'refuses').connect();
    await site.apply();
    await see(site.plant, /rollout two/);
    await site.plant.done(site.plant.resources.delete(['rollout/two']));
    return site.plant;
  },
  rule: async (see) => {
    const plant = await startOne({ metrics: new ProcessMetrics({ seriesMax: 3 }) });
    const node = plant.node('a');
    for (const name of ['first', 'late']) {
      await plant.apply(`{ kind: rule, name: ${name}, from: /${name}, where: value.level > 1, to: /out }`);
    }
    for (let sent = 0; sent < 5; sent += 1) node.bus.publish('/late', {});
    await see(plant, /events of rule late/);
    assert.match(node.metricsText(), /^scalebus_rule_events_total\{overflow="true",event="failed"\} 5$/m);
    const page = await plant.settle(readMetricLines(node.parts, { processes: 1000 }));
    assert.match(page.map(({ lines }) => bytesToText(lines)).join(''), /^scalebus_health\{check="rule"\} 2$/m);
    for (let sent = 0; sent < 20; sent += 1) node.bus.publish('/late', { level: 0 });
    await plant.done(plant.resources.delete(['rule/first']));
    assert.doesNotMatch(node.metricsText(), /rule="first"/);
    return plant;
  },
  secrets: async (see) => {
    const right = { registry: true, dataKey: 'the first key, which has 32 characters' };
    const plant = await startOne(right);
    await plant.apply('{ kind: account, name: hall, key: the key of the account }');
    await restart(plant, 'a', { ...right, dataKey: 'the second key, which has 32 characters' });
    await see(plant, /secrets with the key/);
    await restart(plant, 'a', right);
    return plant;
  },
  token: async (see) => {
    const plant = await startOne();
    const host = hostOf(plant.node('a'));
    const { logins, tokens } = createLogins(host, {
      users: { anna: 'her password' },
      login: undefined,
      accounts: undefined,
    });
    const caller = new Caller((logins.findKnown('anna') ?? assert.fail()).user, host.parts.access);
    const create = (lifeMs: number) =>
      plant.settle(tokens.create(caller, { label: 'script', lifetimeMs: lifeMs }, true));
    const [used, login] = [await create(30 * dayMs), await create(dayMs / 2)];
    // One that nobody uses.
    await create(30 * dayMs);
    for (const { token } of [used, login]) assert.ok(await plant.settle(tokens.check(token)));
    setTime(plant, login.expiresMs - 3_600_000);
    await untilHealthy(plant);
    setTime(plant, used.expiresMs - 7 * dayMs);
    await see(plant, new RegExp(`token ${used.id} of anna.*expires at`), 'notice');
    await plant.settle(tokens.revoke(caller, used.id));
    return plant;
  },
  version: async (see) => {
    const plant = await startOne();
    const { bus } = plant.node('a');
    const subscription = defineEvent('/sold', { version: '1.0.0' }).subscribe(bus, () => undefined);
    defineEvent('/sold', { version: '1.1.0' }).publish(bus, {}, undefined);
    await see(plant, /sold 1\.1\.0 at a receiver of version 1\.0\.0/, 'notice');
    subscription.stop();
    return plant;
  },
  voters: async (see) => {
    const cluster = new SimCluster(1, three);
    await restart(cluster, 'a', { registry: true });
    await untilHealthy(cluster);
    for (const name of three) await restart(cluster, name);
    await see(cluster, /option registry.*but the registry has a:7700\./);
    for (const name of ['b', 'c']) {
      await cluster.settle(invokeOnNode(cluster.node('a').rpc, { node: 'a', timeoutMs: 30_000 }, 'addVoter', name));
    }
    await untilHealthy(cluster);
    await restart(cluster, 'c', withReplication(['a', 'c', 'replaced']));
    await see(cluster, /option registry.*replaced:7700/, 'notice');
    await restart(cluster, 'c');
    return cluster;
  },
};

function seeing(check: HealthCheck): See {
  return (cluster, text, level) =>
    until(
      cluster,
      ({ fails, printed, problems, levels }) =>
        text.test(printed) &&
        text.test(problems) &&
        fails === (level === undefined) &&
        levels.includes(`${check} ${fails ? 2 : 1}`),
    );
}

describe('the health checks', function health() {
  this.timeout(120_000);

  for (const check of healthChecks) {
    it(`show a failure of "${check}" in the command, the console and the metric, until it is resolved`, async () => {
      await untilHealthy(await faults[check](seeing(check)));
    });
  }

  it('name the certificate of a bridge, until it is replaced', async () => {
    const lab = await new BridgeLab().open({}, measured({ registry: true }));
    const trust = (name: string): Promise<void> =>
      lab.apply({ backup_server: [{ server: 'mqtts://t1', tls: { ca: readPem(name) } }] });
    await trust('cluster-ca');
    setTime(lab.cluster, expiryOf(readPem('cluster-ca')));
    await seeing('certificate')(lab.cluster, /certificate .* of bridge up.*expired/);
    await trust('device-ca');
    await untilHealthy(lab.cluster);
  });

  it('name a changed certificate file that cannot be used, until it is corrected', async () => {
    const plant = await startOne();
    const files = new WatchedFiles(plant.node('a').parts);
    const folder = mkdtempSync(join(tmpdir(), 'health-'));
    const cert = join(folder, 'cert.pem');
    try {
      setTime(plant, expiryOf(readPem('node-a')) - 100 * dayMs);
      writeFileSync(cert, readPem('node-a'));
      await watchCertificates(files, { cert, key: readPem('node-a-key') }, () => undefined);
      writeFileSync(cert, 'no certificate');
      await assert.rejects(files.reload(), { code: 'invalid-options' });
      await seeing('certificate')(plant, /certificate files.*cert\.pem: .*expected PEM/, 'notice');
      writeFileSync(cert, readPem('node-a'));
      await files.reload();
      await untilHealthy(plant);
    } finally {
      files.stop();
      rmSync(folder, { recursive: true });
    }
  });

  it('ignore the expiry of a cross-signed root at the end of a chain', () => {
    const [late, early] = [readPem('device-ca'), readPem('cluster-ca')];
    const ends = [late + early, late + late + early].map((cert) => readValidities({ cert })[0]?.expiresMs);
    assert.deepEqual(ends, [early, late].map(expiryOf));
  });

  it('name each receiver and rule whose package is missing, before the first alarm', () => {
    const flags = ['test/fixtures/old-mail-client.ts'];
    const [during, after] = JSON.parse(execFileSync(process.execPath, flags, { encoding: 'utf8' })) as [Health, Health];
    assert.deepEqual(during.printed.match(/\S+(?= not ready: .*npm install nodemailer)/g), [
      'receiver/shift',
      'rule/hot',
    ]);
    assert.deepEqual([during.fails, during.levels, isHealthy(after)], [true, ['resource 2'], true]);
  });

  it('fail while the nodes disagree about the copies option', async () => {
    const cluster = await startThree();
    await restart(cluster, 'a', { ...withReplication(three), copies: 1 });
    await seeing('replicas')(cluster, /values of copies.*3 on b, c; 1 on a/);
    await restart(cluster, 'a');
    await untilHealthy(cluster);
  });

  it('pass after five voters were reduced to three', () => {
    assert.equal(compareVoters([...three, 'd', 'e'], three)[0]?.kind, 'notice');
  });

  it('find nothing 10 s after a rolling restart', async () => {
    const cluster = await startThree();
    await cluster.settle(cluster.node('a').resources.apply([{ file: 'hot.yaml', text: ruleOf('hot') }]));
    for (const name of three) {
      await restart(cluster, name);
      await until(cluster, isHealthy, 2);
    }
  });

  it('log a finding, warn once if it lasts for five minutes, and log its end', async () => {
    const lines: string[] = [];
    const keep =
      (level: string) =>
      (text: string, fields?: LogFields): void => {
        if (!text.includes('health check')) return;
        lines.push([level, text, fields?.['subjects']].filter((one) => typeof one === 'string').join(': '));
      };
    const plant = await startOne({ logger: { ...silentLogger, info: keep('info'), warn: keep('warn') } });
    plant.node('a').startup.add('cache', Promise.reject(new Error('it is cold')));
    await plant.pass(290_000);
    assert.deepEqual(lines.splice(0), ['info: the health check resource fails: cache']);
    await plant.pass(300_000);
    plant.node('a').startup.add('cache', Promise.resolve());
    await plant.pass(120_000);
    assert.deepEqual(lines, [
      'warn: the health check resource fails: cache',
      'info: the health check resource passes again',
    ]);
  });

  it('give no notice of a backlog that shrinks', () => {
    const backlogs = new GrowingBacklogs();
    const counts = [1, 90, 80, 70, 60, 50, 40].map(
      (waiting) => backlogs.sample([{ kind: 'consumer', name: 'c', waiting }]).size,
    );
    assert.deepEqual(counts, [0, 0, 0, 0, 0, 1, 0]);
  });

  it('show a part that does not finish its start in the metric', async () => {
    const plant = await startOne();
    plant.node('a').startup.add('cache', new Promise(() => undefined), dayMs);
    await plant.pass(10_000);
    assert.match(plant.node('a').metricsText(), /^scalebus_health\{check="resource"\} 2$/m);
  });

  it('lower the metric an hour after each loss', async () => {
    const plant = await startOne();
    for (const message of ['one event', 'two events']) {
      healthOf(plant.node('a')).raise({ kind: 'lost', subject: 'events', message, remedy: '' });
      await until(plant, ({ levels }) => levels.includes('data 2'), 2);
      await plant.pass(3_610_000);
      assert.deepEqual((await readHealth(plant)).levels, ['data 1']);
    }
  });

  it('each have a row in the reference', () => {
    const [, section = ''] =
      /^## Health checks$([^]*?)^## /m.exec(readFileSync('docs/reference/operations.md', 'utf8')) ?? [];
    assert.deepEqual(section.match(/(?<=^\| `)[a-z-]+(?=` \|)/gm), healthChecks);
  });
});

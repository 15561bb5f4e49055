/**
 * The delay of one tenant's MQTT messages while another tenant floods the broker, with and without a quota for its rate. Then the longest turn while
 * a tenant feeds 150 rules within its quota, from their node and from another one: at QoS 0, and as a device at QoS 1 on nodes with replication.
 * At last these rules wait for a server that hangs and for a full stream, until both are repaired. `--rules` runs only the parts with rules.
 */
import assert from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ELDHistogram, monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as pause } from 'node:timers/promises';
import mqtt, { type MqttClient } from 'mqtt';
import { type ClusterNode, createMqttBroker, createNode } from '../../src/index.ts';
import { until } from '../harness/clock.ts';
import { LongestTurn } from '../harness/longest-turn.ts';
import type { ProgramGoal } from '../harness/program-lines.ts';

const dataKey = 'the data key of the benchmark, with 32 characters';

const isSmoke = process.argv.includes('--smoke');
const [phaseMs, rounds] = isSmoke ? [500, 1] : [5000, 5];
const key = 'the key of both tenants';
const quota = 1000;
const timesUsualMax = 2;
const turnMsMax = 100;
const ruleCount = 150;
const cases = ['alone', 'flood with a quota', 'flood without a quota'] as const;
const sources = ['without messages', 'on another node', 'on the same node'] as const;

/** The last word is the data directory of a neighbour, or the mark with which a flood tags its messages. */
const [role, url = '', setting] = process.argv.slice(2).filter((word) => word !== '--smoke');
let watch: { readonly delays: ELDHistogram; readonly turn: LongestTurn } | undefined;
// A child must not outlive a bench that has failed.
process.on('disconnect', () => process.exit());
if (role === 'flood') await flood();
else if (role === 'feed') await feed();
else if (role === 'report') await report();
else if (role === 'fleet') await fleet();
else if (role === 'serve') await serve();
else if (role === 'probe') await probe();
else if (role === 'neighbour') await neighbour();
else await compare();

/** The broker, the flood and the probe are three processes, so that only the broker can delay the probe. */
async function compare(): Promise<void> {
  const parts: Figures[] = [];
  if (!process.argv.includes('--rules')) parts.push(await measureOnNewNode(0, {}, measureFloods));
  for (const qos of [0, 1] as const) {
    const replication = qos === 0 ? {} : ({ copies: 2 } as const);
    for (const source of sources) {
      parts.push(await measureOnNewNode(qos, replication, (place) => measureRules(place, qos, source)));
    }
  }
  for (const target of ['a hanging server', 'a full stream'] as const) {
    parts.push(await measureOnNewNode(1, {}, (place) => measureStuck(place, target)));
  }
  show(
    parts.flatMap(({ rows }) => rows),
    isSmoke ? [] : parts.flatMap(({ goals }) => goals),
  );
}

/**
 * Each part gets a new node. A tenant's rules have a CPU quota, so they need minutes for the messages of one case, and would be busy with them
 * throughout the next one.
 */
async function measureOnNewNode(
  qos: 0 | 1,
  replication: { readonly copies?: 2 },
  measure: (place: Place) => Promise<Figures>,
): Promise<Figures> {
  const folder = mkdtempSync(join(tmpdir(), 'bench-tenants-'));
  const own = { data: join(folder, 'bench'), ...replication };
  const node = createNode({ name: 'bench', port: 0, seeds: [], registry: true, dataKey, logger: false, ...own });
  await node.start();
  const figures = await measure({ node, at: await startBroker(node, qos), folder });
  await node.stop();
  rmSync(folder, { recursive: true });
  return figures;
}

/** A running node, the URL of its broker, and a folder for further data directories. */
interface Place {
  readonly node: ClusterNode;
  readonly at: string;
  readonly folder: string;
}

interface Figures {
  readonly rows: readonly object[];
  readonly goals: readonly ProgramGoal[];
}

function start(name: string, ...words: readonly string[]): ChildProcess {
  return fork(import.meta.filename, [name, ...words, ...(isSmoke ? ['--smoke'] : [])]);
}

/** A smoke run checks results, not times. On a busy machine, its short phase can end before a sender has even connected. */
async function extendSmokePhase(what: string, hasArrived: () => boolean): Promise<void> {
  if (isSmoke) await until(what, hasArrived);
}

async function startBroker(node: ClusterNode, qos: 0 | 1): Promise<string> {
  const broker = createMqttBroker(node, {
    listen: '127.0.0.1:0',
    logins: [{ kind: 'accounts' }],
    ...(qos === 1 && { devices: true }),
  });
  await broker.start();
  return broker.urls[0] ?? '';
}

async function measureFloods({ node, at }: Place): Promise<Figures> {
  // Messages of an earlier flood can still arrive. They must not pass for those of the current one, so each flood has its mark.
  let [flooded, marked, mark] = [0, 0, 0];
  const counting = node.bus.subscribe('/$tenant/loud/mqtt/**', ({ value }) => {
    flooded += 1;
    if (value instanceof Uint8Array && value[0] === mark) marked += 1;
  });
  const samples: { name: string; p99Ms: number; floodPerSecond: number }[] = [];
  for (const name of Array.from({ length: rounds }, () => cases).flat()) {
    const text = toDocuments(name === 'flood with a quota' ? { messagesPerSecondMax: quota } : {});
    await node.resources.wait((await node.resources.apply([{ file: 'bench', text }])).revision);
    mark += 1;
    const loud = name === 'alone' ? undefined : start('flood', at, String(mark));
    if (loud !== undefined) await once(loud, 'message');
    const quiet = start('probe', at);
    await once(quiet, 'message');
    [flooded, marked] = [0, 0];
    const [p99Ms] = await once(quiet, 'message');
    samples.push({ name, p99Ms: Number(p99Ms), floodPerSecond: (flooded * 1000) / phaseMs });
    if (loud !== undefined) await extendSmokePhase('the flood', () => marked > 0);
    assert.ok(loud === undefined ? flooded === 0 : marked > 0, `${name}: ${flooded} messages, ${marked} of this case`);
    loud?.kill();
    // What the flood has left in the sockets must not reach the next case.
    for (const index of [0, 1, 2, 3]) await node.rpc.invoke('scalebus.mqtt', 'kick', `tenant--loud.c${index}`);
  }
  const median = (name: string, field: 'p99Ms' | 'floodPerSecond'): number =>
    samples.flatMap((one) => (one.name === name ? one[field] : [])).toSorted((left, right) => left - right)[
      rounds >> 1
    ] ?? 0;
  const rows = cases.map((name) => ({
    name,
    floodPerSecond: Math.round(median(name, 'floodPerSecond')),
    p99Ms: Number(median(name, 'p99Ms').toFixed(2)),
    timesUsual: Number((median(name, 'p99Ms') / median('alone', 'p99Ms')).toFixed(2)),
  }));
  const value = median('flood with a quota', 'p99Ms') / median('alone', 'p99Ms');
  counting.stop();
  return { rows, goals: [{ name: 'flood with a quota', metric: 'timesUsual', value, atMost: timesUsualMax }] };
}

/** The rules run on this node, which is the older one. The probe is always its client. */
async function measureRules(
  { node, at, folder }: Place,
  qos: 0 | 1,
  source: (typeof sources)[number],
): Promise<Figures> {
  const [from, field, sender] =
    qos === 0
      ? ['/mqtt/in', 'json(value).temperature', 'feed']
      : ['/device/boiler/*/message/property/report', 'value.properties.temperature', 'report'];
  const rules = Array.from({ length: ruleCount }, (_, index) => {
    const action = { where: `${field} > 10`, select: { t: field }, to: `/out/${index}` };
    return JSON.stringify({ kind: 'rule', name: `r${index}`, tenant: 'loud', from, ...action });
  });
  const text = [toDocuments({ messagesPerSecondMax: 2 * quota }), ...rules].join('\n---\n');
  await node.resources.wait((await node.resources.apply([{ file: 'bench', text }])).revision);
  const other = start('neighbour', node.address, ...(qos === 0 ? [] : [join(folder, 'neighbour')]));
  const [there] = await once(other, 'message');
  let outputs = 0;
  node.bus.subscribe('/$tenant/loud/out/0', () => (outputs += 1));
  const name = `${ruleCount} rules ${source}${qos === 0 ? '' : ' at QoS 1'}`;
  const loud =
    source === 'without messages' ? undefined : start(sender, source === 'on the same node' ? at : String(there));
  const quiet = start('probe', at);
  await askTurns(other);
  takeTurns();
  await once(quiet, 'message');
  const [p99Ms] = await once(quiet, 'message');
  if (loud !== undefined) await extendSmokePhase(`an output of ${name}`, () => outputs > 0);
  const [own, others] = [takeTurns(), await askTurns(other)];
  const turns = { turnMs: Math.max(own.turnMs, others.turnMs), turnCpuMs: Math.max(own.turnCpuMs, others.turnCpuMs) };
  assert.equal(outputs > 0, loud !== undefined, `${name}: ${outputs} outputs`);
  const row = { name, p99Ms: Number(Number(p99Ms).toFixed(2)), ...turns };
  loud?.kill();
  other.kill();
  await once(other, 'exit');
  return { rows: [row], goals: loud === undefined ? [] : toGoals(row) };
}

/** The longest turn while the actions of the rules are stuck, and after the repair. The probe is the client of another tenant. */
async function measureStuck({ node, at }: Place, target: 'a hanging server' | 'a full stream'): Promise<Figures> {
  const server = start('serve');
  const origin = String((await once(server, 'message'))[0]);
  const apply = async (events: number): Promise<void> => {
    const action = target === 'a full stream' ? { stream: 'full' } : { http: { url: origin }, retry: { attempts: 6 } };
    const from = '/device/boiler/*/message/property/report';
    const quotas = { messagesPerSecondMax: 2 * quota };
    const documents = [
      { kind: 'stream', name: 'full', tenant: 'loud', retention: { events }, whenFull: 'refuse' },
      ...Array.from({ length: ruleCount }, (_, index) => ({
        kind: 'rule',
        name: `r${index}`,
        tenant: 'loud',
        from,
        ...action,
      })),
    ];
    const text = [toDocuments(quotas, [origin]), ...documents.map((one) => JSON.stringify(one))].join('\n---\n');
    await node.resources.wait((await node.resources.apply([{ file: 'bench', text }])).revision);
  };
  await apply(10);
  const loud = start('fleet', at);
  await once(loud, 'message');
  const rows = [];
  for (const isRepaired of [false, true]) {
    const quiet = start('probe', at);
    // Starting a process blocks this one, which is no work of the tenant.
    await pause(50);
    takeTurns();
    await once(quiet, 'message');
    const measured = once(quiet, 'message');
    if (isRepaired) server.send('answer');
    if (isRepaired && target === 'a full stream') await apply(10_000_000);
    const [p99Ms] = await measured;
    if (isRepaired) await pause(2 * phaseMs);
    const name = `${ruleCount} rules ${isRepaired ? 'after' : 'with'} ${target}`;
    rows.push({ name, p99Ms: Number(Number(p99Ms).toFixed(2)), ...takeTurns() });
  }
  loud.kill();
  server.kill();
  return { rows, goals: rows.flatMap(toGoals) };
}

/** The longest turn by the clock, and by the CPU time of its thread as in the bench `stalls`. */
type Turns = Readonly<Record<'turnMs' | 'turnCpuMs', number>>;

/** The longest turns since the last call. The first call only begins to watch. */
function takeTurns(): Turns {
  const { delays, turn } = (watch ??= { delays: monitorEventLoopDelay({ resolution: 1 }), turn: new LongestTurn(1) });
  const turns = { turnMs: Number((delays.max / 1e6).toFixed(1)), turnCpuMs: Number(turn.cpuMs.toFixed(1)) };
  delays.enable();
  delays.reset();
  turn.cpuMs = 0;
  return turns;
}

function toGoals(row: Turns & { readonly name: string }): ProgramGoal[] {
  return (['turnMs', 'turnCpuMs'] as const).map((metric) => ({
    name: row.name,
    metric,
    value: row[metric],
    atMost: turnMsMax,
  }));
}

/** Holds all requests until its first message. */
async function serve(): Promise<void> {
  let held: ServerResponse[] | undefined = [];
  const server = createServer((request, response) => {
    request.resume();
    if (held === undefined) response.end();
    else held.push(response);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const address = server.address();
  assert.ok(typeof address === 'object' && address !== null);
  process.send?.(`http://127.0.0.1:${address.port}`);
  await once(process, 'message');
  for (const response of held) response.end();
  held = undefined;
}

/** Fifty devices send at half of the quota, whether or not they get an acknowledgement. */
async function fleet(): Promise<void> {
  const clients = await Promise.all(Array.from({ length: 50 }, (_, index) => connect('loud', `d${index}`, 1000)));
  for (const [index, client] of clients.entries()) {
    // The broker closes the connection of a report that it cannot store.
    client.on('error', (error) => assert.match(error.message, /ECONNRESET|EPIPE/));
    const send = (): void => void client.publish(`boiler/d${index}/report`, '{"temperature":20}', { qos: 1 });
    setInterval(send, (1000 * clients.length) / quota);
  }
  process.send?.('sends');
}

async function askTurns(child: ChildProcess): Promise<Turns> {
  child.send('turn');
  return (await once(child, 'message'))[0];
}

/** A second node with a broker. It answers each message with its longest turn since the one before. */
async function neighbour(): Promise<void> {
  const replication = setting === undefined ? {} : ({ data: setting, copies: 2 } as const);
  const node = createNode({ name: 'neighbour', port: 0, seeds: [url], dataKey, logger: false, ...replication });
  await node.start();
  const at = await startBroker(node, setting === undefined ? 0 : 1);
  await pause(phaseMs);
  process.on('message', () => process.send?.(takeTurns()));
  process.send?.(at);
}

/** Sends at half of the quota, in ten bursts each second. */
async function feed(): Promise<void> {
  const client = await connect('loud', 'c0');
  setInterval(() => {
    for (let left = quota / 10; left > 0; left -= 1) client.publish('in', '{"temperature":20}');
  }, 100);
}

/** A device that keeps as many reports open as the broker allows by default. The first ones wait for the directory. */
async function report(): Promise<void> {
  const client = await connect('loud', 'c0');
  const send = (): void => void client.publish('boiler/b1/report', '{"temperature":20}', { qos: 1 }, send);
  for (let left = 64; left > 0; left -= 1) send();
}

function show(rows: readonly object[], goals: readonly ProgramGoal[]): void {
  if (process.argv.includes('--json')) {
    console.log(JSON.stringify({ bench: 'tenants', quota, rows, goals }));
    return;
  }
  console.table(rows);
  for (const { name, metric, value, atMost } of goals) {
    console.log(`${name}: ${metric} = ${value.toFixed(2)}, at most ${atMost}: ${value <= atMost ? 'met' : 'missed'}`);
  }
}

function toDocuments(quotas: object, allowedOrigins?: readonly string[]): string {
  const account = { kind: 'account', name: 'fleet', key, publish: ['/mqtt/**'], subscribe: ['/mqtt/**'] };
  const tenants = [{ name: 'quiet' }, { name: 'loud', quotas, allowedOrigins }];
  return tenants
    .flatMap((tenant) => [
      JSON.stringify({ kind: 'tenant', ...tenant }),
      JSON.stringify({ ...account, tenant: tenant.name }),
    ])
    .join('\n---\n');
}

function connect(tenant: string, clientId: string, reconnectPeriod = 0): Promise<MqttClient> {
  return mqtt.connectAsync(url, { username: `fleet@${tenant}`, password: key, clientId, reconnectPeriod });
}

/** Four connections write as fast as the broker reads. */
async function flood(): Promise<void> {
  const clients = await Promise.all([0, 1, 2, 3].map((index) => connect('loud', `c${index}`)));
  const one = Buffer.concat([
    Buffer.from([0x30, 108, 0, 6]),
    Buffer.from('room/1'),
    Buffer.alloc(100, Number(setting)),
  ]);
  const burst = Buffer.concat(Array.from({ length: 500 }, () => one));
  for (const { stream } of clients) {
    const write = (): void => void stream.write(burst, () => setImmediate(write));
    write();
  }
  process.send?.('floods');
}

/** Sends itself a message every 2 ms, on the topic of the flood. The first half of them only warms up. */
async function probe(): Promise<void> {
  const client = await connect('quiet', 'c0');
  if (client.stream instanceof Socket) client.stream.setNoDelay(true);
  await client.subscribeAsync('#');
  const delays: number[] = [];
  client.on('message', (_topic, payload) => {
    assert.notEqual(payload.length, 100, 'a message of the other tenant');
    delays.push(performance.now() - Number(payload.toString()));
  });
  const timer = setInterval(() => client.publish('room/1', String(performance.now())), 2);
  await pause(phaseMs);
  delays.length = 0;
  process.send?.('measures');
  await pause(phaseMs);
  await extendSmokePhase('a message of the probe', () => delays.length > 0);
  clearInterval(timer);
  assert.notEqual(delays.length, 0);
  process.send?.(delays.toSorted((left, right) => left - right)[Math.floor(delays.length * 0.99)] ?? 0);
  await client.endAsync();
  process.disconnect?.();
}

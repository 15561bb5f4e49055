/** A node of the previous release and a node of today in one cluster, as during an upgrade, and the command line of each against the other. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { firstValueFrom } from 'rxjs';
import { readField } from '../../src/base/errors.ts';
import type { ClusterNode } from '../../src/index.ts';
import { recoverReport } from '../../src/cluster/bus/unconfirmed.ts';
import { eventually } from '../integration/process-fixture.ts';
import { findDifferences } from './differences.ts';
import { needRelease, previousRelease } from './previous-release.ts';
import { Plant, readValues } from './plant.ts';
import { loadRelease, loadToday, type Product } from './product.ts';

const handled = { level: 'handled' } as const;

describe(`${previousRelease.version} and the current version`, function mixedCluster() {
  this.timeout(180_000);
  const folders: string[] = [];
  let old: Product;
  let today: Product;

  const createFolder = (): string => {
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-mixed-'));
    folders.push(folder);
    return folder;
  };

  before(async function build() {
    needRelease(this);
    [old, today] = [await loadRelease(), await loadToday()];
  });
  after(() => {
    for (const folder of folders) rmSync(folder, { recursive: true });
  });

  for (const isOldFirst of [true, false]) {
    describe(`in one cluster whose registry, broker and bridge are ${isOldFirst ? 'old' : 'new'}`, () => {
      let plant: Plant;
      let ofA: Product;
      let ofB: Product;
      const bothWays = (): ReadonlyArray<readonly [ClusterNode, ClusterNode]> => [
        [plant.a, plant.b],
        [plant.b, plant.a],
      ];

      before(async () => {
        [ofA, ofB] = isOldFirst ? [old, today] : [today, old];
        const folder = createFolder();
        // As in an upgrade, the directories exist. On a new one, 0.4.0 without `copies` refuses clients beside today's node.
        const earlier = new Plant(old, old, folder).withDataKey();
        await earlier.start().finally(() => earlier.stop());
        plant = new Plant(ofA, ofB, folder).withDataKey();
        await plant.start();
        await plant.apply(plant.b);
      });
      after(() => plant.stop());

      it('run the same resources, whichever node applies them', async () => {
        const states = (await plant.a.resources.status()).flatMap((report) => report.resources);
        assert.deepEqual(
          states.filter(({ state }) => state !== 'ready'),
          [],
        );
        assert.equal(new Set(states.map(({ id }) => id)).size, 12);
        assert.deepEqual(await plant.apply(plant.a), []);
      });

      it('carry events and calls', async () => {
        for (const [from, to] of bothWays()) {
          const event = firstValueFrom(to.bus.observe(`/to/${to.name}`));
          const publish = () => from.bus.publishConfirmed(`/to/${to.name}`, { n: 1 }, handled).catch(recoverReport);
          await eventually('the event is confirmed', async () => (await publish()).confirmed.includes(to.name));
          assert.deepEqual((await event).value, { n: 1 });
          const define = ({ defineService, call }: Product) =>
            defineService(`echo-${to.name}`, { version: '1.0.0', methods: { say: call<string, string>() } });
          const [served, called] = to === plant.a ? [define(ofA), define(ofB)] : [define(ofB), define(ofA)];
          to.rpc.register(served, { say: (text) => `${to.name}: ${text}` });
          await from.rpc.whenAvailable(called);
          assert.equal(await from.rpc.client(called).say('hello'), `${to.name}: hello`);
        }
      });

      it('carry streaming calls, and share the events of a group', async () => {
        for (const [from, to] of bothWays()) {
          const define = ({ defineService, stream }: Product) =>
            defineService(`count-${to.name}`, { version: '1.0.0', methods: { upTo: stream<number, number>() } });
          const [served, called] = to === plant.a ? [define(ofA), define(ofB)] : [define(ofB), define(ofA)];
          to.rpc.register(served, {
            async *upTo(last) {
              for (let number = 1; number <= last; number += 1) yield number;
            },
          });
          await from.rpc.whenAvailable(called);
          assert.deepEqual(await Array.fromAsync(from.rpc.client(called).upTo(3)), [1, 2, 3]);
        }
        const workers: string[] = [];
        for (const { bus, name } of [plant.a, plant.b]) {
          bus.subscribe('/work', () => void workers.push(name), { group: { name: 'workers', strategy: 'random' } });
        }
        for (const [{ bus }] of bothWays()) {
          workers.length = 0;
          let published = 0;
          await eventually('both members have got an event', async () => {
            published += 1;
            await bus.publishConfirmed('/work', published, handled);
            return new Set(workers).size === 2;
          });
          assert.equal(workers.length, published);
        }
      });

      it('carry commands and desired state of devices', async () => {
        const lamp = await plant.connect({ clientId: 'l1' });
        lamp.on('message', (_topic, payload) => {
          const command: unknown = JSON.parse(payload.toString());
          const reply = { id: readField(command, 'id'), output: readField(command, 'input') };
          lamp.publish('lamp/l1/reply', JSON.stringify(reply));
        });
        await lamp.subscribeAsync('lamp/l1/command/+', { qos: 1 });
        await lamp.publishAsync('lamp/l1/report', '{"level":1}', { qos: 1 });
        await plant.b.devices.put('lamp/l2');
        for (const [from, other] of bothWays()) {
          await eventually('the lamp is online', async () => (await from.devices.get('lamp/l1')).state === 'online');
          const input = { by: from.name };
          assert.deepEqual((await from.bus.request('/device/lamp/l1/command/fan', input)).value, input);
          assert.partialDeepStrictEqual(await from.devices.command('lamp/l1', 'fan', input), { output: input });
          await from.devices.want('lamp/l2', input);
          assert.deepEqual((await other.devices.get('lamp/l2')).wanted?.values, input);
        }
      });

      it('run the jobs that the other node starts', async () => {
        for (const [worker, other] of bothWays()) {
          const job = `job-of-${worker.name}`;
          await worker.jobs.define(job, {}, ({ input }) => `${worker.name}: ${String(input)}`);
          await other.jobs.start(job, { id: 'one', input: 'hello' });
          assert.equal((await other.jobs.wait(job, 'one')).result, `${worker.name}: hello`);
        }
      });

      it('replicate streams for each other', async () => {
        for (const [leader, other] of bothWays()) {
          const [name, definition] = [`of-${leader.name}`, { copies: 2, retention: { ageMs: 3_600_000 } }] as const;
          await leader.streams.define(name, definition);
          const stream = await other.streams.define(name, definition);
          assert.deepEqual(await stream.append('one'), { sequence: 1, repeated: false, copies: 2 });
          for await (const delivery of stream.consumer('billing')) {
            await delivery.done();
            break;
          }
          assert.deepEqual(await readValues(leader, name), ['one']);
          assert.equal((await (await leader.streams.open(name)).consumer('billing').info()).pending, 0);
        }
      });

      it('store each record once that the other node appends in a batch', async () => {
        for (const [leader, other] of bothWays()) {
          const name = `batches-of-${leader.name}`;
          await leader.streams.define(name, { copies: 2 });
          const stream = await other.streams.define(name, { copies: 2 });
          const sequences: number[] = [];
          for (const batch of [
            [1, 2, 3],
            [4, 5],
          ]) {
            const receipts = await Promise.all(batch.map((value) => stream.append(value)));
            sequences.push(...receipts.map(({ sequence }) => sequence));
          }
          assert.deepEqual(sequences, [1, 2, 3, 4, 5]);
          assert.deepEqual(await readValues(leader, name), sequences);
        }
      });

      it('share objects, counters and devices', async () => {
        const keys = Array.from({ length: 24 }, (_, index) => String(index));
        for (const [round, node] of [plant.a, plant.b].entries()) {
          for (const key of keys) {
            assert.equal(await node.objects.get('order', key)['pay']?.(1), round + 1);
            assert.equal(await node.shared.counter(key).add(), round + 1);
            assert.equal(await node.devices.put(`boiler/${key}`), round === 0 ? 'added' : 'unchanged');
          }
        }
        let owners: readonly (string | undefined)[] = [];
        // The first node begins with all slots, and a slot has no owner while it moves.
        await eventually(
          'each key has an owner',
          async () => {
            owners = await Promise.all(keys.map(async (key) => (await plant.a.objects.explain('order', key)).owner));
            return !owners.includes(undefined) && new Set(owners).size === 2;
          },
          60_000,
        );
        assert.deepEqual(new Set(owners), new Set(['a', 'b']));
      });

      it('share the state of rules, and the queue of a bridge', async () => {
        for (let boiler = 0; boiler < 16; boiler += 1) {
          await (boiler % 2 === 0 ? plant.a : plant.b).bus.publishConfirmed(`/heat/b${boiler}`, 90, handled);
        }
        for (const alarms of [ofA.clusterAlarms(plant.a), ofB.clusterAlarms(plant.b)]) {
          await eventually('all alarms are raised', async () => (await alarms.list({})).alarms.length === 16);
        }
        await plant.b.bridges.send('cloud', '/cloud/up', 'one');
        await eventually('the bridge delivers', () => plant.delivered.includes('one'));
      });

      it('accept records from an edge of the other version', async () => {
        await plant.a.streams.define('halls', { sources: [{ edge: '*', stream: 'hall' }] });
        const edge = await plant.startEdge(ofB, plant.a.address);
        await (await edge.streams.define('hall')).append('sent');
        await eventually('the hub has the record', async () => (await readValues(plant.b, 'halls')).includes('sent'));
      });
    });
  }

  describe('with --json', () => {
    let expected: Session;

    before(async () => {
      expected = await typeCommands(old, old, createFolder());
      const failed = commands.filter((line, index) => (expected[index]?.exitCode === 0) === line.startsWith('!'));
      assert.deepEqual(failed, [], 'the old release itself must do as the list says');
    });

    it('the old command line prints the same for new nodes', async () => {
      assert.deepEqual(compareSessions(expected, await typeCommands(old, today, createFolder())), []);
    });

    it('the new command line prints the same for old nodes', async () => {
      assert.deepEqual(compareSessions(expected, await typeCommands(today, old, createFolder())), []);
    });

    it('the new command line prints the same for new nodes', async () => {
      assert.deepEqual(compareSessions(expected, await typeCommands(today, today, createFolder())), []);
    });
  });
});

/** Each line works on what the lines before it have left. A line with `!` must fail. */
const commands = `
members
services
pub /news {"n":1} --header origin=shop --timeout 20000
request /price/pump 2
!request /nobody/answers 1
call echo say "hello"
!call echo shout 1
explain /price/pump
stream define log --topic /log/** --max-age 90 --max-bytes 100000000 --max-events 1000 --when-full refuse --sync always
stream append log {"n":1} --id one --topic /log/a --header origin=shop
stream append log 2 --id one
stream read log --until-now
stream read log --from 1 --count 1 --topic /log/*
stream info log
!stream info missing
!stream define log --max-events 5
consumer ls jobs
consumer reset jobs billing --from start
consumer info jobs billing
stream ls
stream remove log
registry put /plant/owner anna
registry get /plant/owner
registry ls /plant
!registry put /plant/owner ben --if-revision 1
registry delete /plant/owner
!registry get /plant/owner
objects call order 17 pay 30
objects info order 17
objects ls
device put boiler/b1 --label site=north --setting limit=80 --secret password=p
device command boiler/b1 fan {"on":true} --keep 7200000
device info boiler/b1
device ls --product boiler --label site=north
!device command boiler/b1 fan --wait never
device rm boiler/b1
rule ls
rule info hot
rule pause resting
rule resume resting
alarm ls
alarm ack hot b1 --by anna --note seen
alarm clear hot b1 --by anna
!alarm ack missing b1
bridge ls
bridge pause cloud
bridge info cloud
bridge resume cloud
bridge replay cloud
!bridge info missing
client ls
client info lamp
client deny thief --for 7200 --reason stolen
client denied
client allow thief
client kick lamp --end-session
retained ls state/#
retained rm state/door
diff -f FILE
apply -f FILE --wait
get
get config/door
history config/door
status
rollback --wait
delete config/limits
!delete config/missing`
  .trim()
  .split('\n');

type Session = ReadonlyArray<{ readonly exitCode: number; readonly printed: readonly unknown[] }>;

/** Starts a new plant, and types all commands against the node that is not its registry. */
async function typeCommands(commandLine: Product, nodes: Product, folder: string): Promise<Session> {
  const plant = new Plant(nodes, nodes, folder).withDataKey().withSlots(4096);
  const file = join(folder, 'door.yaml');
  writeFileSync(file, '{ kind: config, name: door, value: open }');
  try {
    await prepare(plant, nodes);
    const session = [];
    for (const line of commands) {
      if (/^(?:objects|status)/.test(line)) await awaitReplicas(plant, nodes);
      const words = line.replace(/^!/, '').split(' ');
      const args = [...words.map((word) => (word === 'FILE' ? file : word)), '--json', '--node', plant.b.address];
      const { exitCode, out, errors } = await commandLine.run(...args);
      const lines = (exitCode === 0 ? out : errors)
        .split('\n')
        .filter((text) => /^[[{"\d]/.test(text))
        .map((text) => text.replaceAll(`"${nodes.packageVersion}"`, '"the version of the nodes"'))
        // Built-in services come in the order of their start.
        .filter((text) => line !== 'services' || !text.includes('"scalebus.'));
      session.push({
        exitCode,
        printed: lines.map((text): unknown => JSON.parse(text.replaceAll(folder, '.'), toStable)),
      });
    }
    return session;
  } finally {
    await plant.stop();
  }
}

/** A young cluster still copies its slots, and says so. Only the faster of two runs would print that. */
async function awaitReplicas(plant: Plant, nodes: Product): Promise<void> {
  const ask = (...words: string[]) => nodes.run(...words, '--json', '--node', plant.b.address);
  const isPlaced = async (): Promise<boolean> => {
    const lines = (await ask('objects', 'ls')).out.split('\n').filter((text) => text.startsWith('{'));
    const sum = (name: string): number =>
      lines.reduce((all, text) => all + Number(readField(JSON.parse(text), name)), 0);
    const isWhole = [sum('owned'), sum('copies')].every((count) => count === sum('slots') / 2);
    return lines.length === 2 && isWhole && sum('moving') + sum('incomplete') === 0;
  };
  const isCopied = async (): Promise<boolean> => {
    const { exitCode, out } = await ask('status');
    return exitCode === 0 && !out.includes('lack an in-sync replica');
  };
  await eventually('each slot is at its place', isPlaced, 60_000);
  await eventually('no replica is missing', isCopied, 60_000);
}

async function prepare(plant: Plant, { call, clusterAlarms, defineService }: Product): Promise<void> {
  await plant.start();
  const { a, b } = plant;
  await plant.apply(a);
  b.bus.respond('/price/*', ({ value }) => ({ pieces: value }));
  const echo = defineService('echo', { version: '1.0.0', methods: { say: call<string, string>() } });
  b.rpc.register(echo, { say: (text) => text });
  const jobs = await a.streams.define('jobs');
  await jobs.append('one');
  for await (const delivery of jobs.consumer('billing')) {
    await delivery.done();
    break;
  }
  await b.bus.publishConfirmed('/heat/b1', 90, handled);
  await eventually('the alarm is raised', async () => (await clusterAlarms(b).list({})).alarms.length === 1);
  const lamp = await plant.connect({ clientId: 'lamp', clean: false });
  await lamp.publishAsync('state/door', 'open', { qos: 1, retain: true });
}

/** Replaces what differs from run to run. A point in time becomes the hours from now, so that a wrong unit still shows. */
function toStable(name: string, value: unknown): unknown {
  if (['message', 'epoch', 'home', 'oldestMs'].includes(name)) return `some ${typeof value}`;
  // They depend on the free space of this machine.
  if (name === 'notices') return undefined;
  // A node names the streams whose leader it is. Its first point is about all stored data.
  if (name === 'weakPoints' && Array.isArray(value)) return value.slice(0, 1);
  // Strict state does not delay the start of a node, and 0.4.0 has none by default.
  if (name === 'parts' && Array.isArray(value)) return value.filter((part) => !isReadyPlacement(part));
  if (typeof value === 'number' && value > 1e12) return `in ${Math.round((value - Date.now()) / 3_600_000)} hours`;
  if (typeof value !== 'string') return value;
  return value.replaceAll(/(?<=127\.0\.0\.1:)\d+|\b[\da-f]{32}\b|\b\d{13}\b|\b[ab]-\w{10}\b/g, '*');
}

function isReadyPlacement(part: unknown): boolean {
  return String(readField(part, 'name')).startsWith('placement of ') && readField(part, 'state') === 'ready';
}

function compareSessions(expected: Session, actual: Session): readonly string[] {
  return commands.flatMap((line, index) => findDifferences(expected[index], actual[index], `${line}: `, isTolerated));
}

const endMarkBytes = 64;

function isTolerated(path: string, expected: unknown, actual: unknown): boolean {
  // The revisions of the registry also count what the nodes write for themselves.
  const isRevision = /^registry .*(?:revision|\.created)$/i.test(path) && typeof expected === typeof actual;
  // Both releases add a mark to the end of a log after some seconds of rest, so only the slower run may have it.
  const isEndMark = /^stream .*\.bytes$/.test(path) && Math.abs(Number(expected) - Number(actual)) === endMarkBytes;
  // The first stream gets the alarms of a rule. They are now stored before they are confirmed, which makes their records longer.
  const isAlarmSize = path === 'stream ls: .printed.0.bytes' && typeof actual === 'number';
  return isRevision || isEndMark || isAlarmSize;
}

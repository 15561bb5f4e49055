import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type ClusterNode, createNode } from '../../src/index.ts';
import { drawVoterPort } from '../compatibility/plant.ts';
import { drawLabel, eventually, type Program, Programs } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';

type Send = (id: string) => Promise<unknown>;

const names = ['a', 'b', 'c'];
/** The pause of each sender, so that the load leaves the processes time to start. */
const paceMs = 500;
/** Only for the test's own waits. The calls have their default timeouts, so that a stall fails them. */
const patienceMs = 60_000;

describe('a rolling restart of three processes under load', function () {
  this.timeout(300_000);
  let programs: Programs;
  let folder: string;
  let label: string;
  let ports: number[];
  let voters: string[];
  /** Only sends the load. The three processes have the streams and the registry. */
  let leader: ClusterNode;

  beforeEach(() => {
    programs = new Programs();
    folder = mkdtempSync(join(tmpdir(), 'scalebus-deploy-'));
    label = drawLabel();
    const port = drawVoterPort();
    ports = [port, port + 1, port + 2];
    voters = ports.map((one) => `127.0.0.1:${one}`);
    leader = createNode({ name: 'home', label, port: 0, seeds: voters, joinTimeoutMs });
  });

  afterEach(async () => {
    await programs.stop();
    await leader.stop();
    rmSync(folder, { recursive: true });
  });

  async function start(framework: string, name: string): Promise<Program> {
    const env = {
      FRAMEWORK: framework,
      NAME: name,
      PORT: `${ports[names.indexOf(name)]}`,
      VOTERS: voters.join(),
      LABEL: label,
      FOLDER: folder,
    };
    const program = programs.runFile(
      name,
      ['--import', './scripts/tests/nest-decorators.ts', 'test/node/deployed-program.ts'],
      env,
    );
    await program.until(/ready/, 0, 60_000);
    return program;
  }

  async function createSenders(): Promise<Record<string, Send>> {
    const orders = await leader.streams.open('orders');
    const cart = (id: string): Record<string, Send | undefined> => leader.objects.get('cart', id);
    return {
      call: (id) => leader.rpc.invoke('shop', 'order', id),
      event: async (id) => leader.bus.publish('/order', id),
      request: (id) => leader.bus.request('/question', id),
      consumer: (id) => orders.append(id),
      job: (id) => leader.jobs.start('bill', { id }),
      object: async (id) => cart(id)['pay']?.(id),
    };
  }

  for (const framework of ['Node.js', 'Fastify', 'NestJS']) {
    it(`fails no call, loses and repeats no event, and never gives a lock two holders, with ${framework}`, async () => {
      const running = await Promise.all(names.map(async (name) => ({ name, old: await start(framework, name) })));
      await leader.start();
      await eventually('the sender knows the others', () => leader.rpc.instances('shop').length === 3);
      const hasRegistry = async (): Promise<boolean> =>
        (await Promise.allSettled([leader.registry.get('/load')]))[0].status === 'fulfilled';
      await eventually('the voters have a leader', hasRegistry);
      const senders = await createSenders();
      const stored: unknown[] = [];
      (await leader.streams.open('done')).consumer('test').handle(({ value }) => void stored.push(value));
      const sent: string[] = [];
      const failures: string[] = [];
      let isLoading = true;
      const run = async (id: string, send: Send): Promise<void> => {
        sent.push(id);
        await send(id);
        await eventually(`${id} is stored`, () => stored.includes(id), patienceMs);
      };
      const load = async (kind: string, send: Send): Promise<void> => {
        for (const goesOn = (): boolean => isLoading; goesOn(); await pause(paceMs)) {
          await run(`${kind}-${sent.length}`, send);
        }
      };
      const loads: Promise<unknown>[] = Object.entries(senders).map(([kind, send]) =>
        load(kind, send).catch((error: unknown) => failures.push(`${kind}: ${String(error)}`)),
      );
      for (const { name, old } of running) {
        const count = stored.length;
        const hasRun = (): boolean => failures.length > 0 || stored.length > count + 12;
        await eventually('the load runs', hasRun, patienceMs);
        const url = /http (\S+)/.exec(old.out)?.[1];
        if (url !== undefined) {
          loads.push(run(`http-${name}`, async (id) => (await fetch(`${url}/${id}`, { method: 'POST' })).text()));
          await old.until(/request is open/);
        }
        const caller = new AbortController();
        const options = { node: name, signal: caller.signal };
        loads.push(run(`late-${name}`, (id) => assert.rejects(leader.rpc.invoke('shop', 'linger', id, options))));
        await old.until(/handler lingers/);
        caller.abort();
        const before = old.errors;
        old.kill('SIGTERM');
        assert.equal(await old.exit(), 0, old.errors);
        // A node may warn while it waits for another one to start. Its own stop is silent.
        assert.doesNotMatch(before, /Z error /);
        assert.equal(old.errors, before);
        await start(framework, name);
      }
      isLoading = false;
      await Promise.all(loads);
      assert.deepEqual(failures, []);
      assert.deepEqual(stored.map(String).toSorted(), sent.toSorted());
      const locked = sent.filter((id) => !/^(http|late)/.test(id));
      assert.equal(readFileSync(join(folder, 'lock'), 'utf8'), '()'.repeat(locked.length));
    });
  }
});

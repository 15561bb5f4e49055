import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { stripVTControlCharacters } from 'node:util';
import { tenantTurnsOf } from '../../../src/cluster/bus/tenant-turns.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { Pending } from '../../../src/base/pending.ts';
import { busRootOf } from '../../../src/base/tenant-names.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { type TenantWaiting, tenantWaitingMax, tenantWaitingOf } from '../../../src/cluster/access/tenant-waiting.ts';
import { Budget } from '../../../src/expression/budget.ts';
import { actionServicesOf } from '../../../src/features/rules/cluster/action-services.ts';
import { OpenEvents } from '../../../src/features/rules/quota/open-events.ts';
import { TenantQuota } from '../../../src/features/rules/quota/tenant-quota.ts';
import { serverRequestsMax } from '../../../src/features/rules/quota/tenant-requests.ts';
import { RuleMonitor } from '../../../src/features/rules/rule-monitor.ts';
import { EventForwarder } from '../../../src/features/rules/state/event-forwarder.ts';
import type { NodeReport } from '../../../src/state/resources/api.ts';
import { reportToLines } from '../../../src/state/resources/commands/resource-lines.ts';
import { checkHealth } from '../../../src/state/resources/operations.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { message } from '../../features/broker/broker-fixture.ts';
import { TenantSite } from './tenant-site.ts';

const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);
const toStream = (events: number, more = ''): string =>
  `{ kind: stream, name: full, tenant: acme, retention: { events: ${events} }, whenFull: refuse${more} }`;
const toRule = (name: string, fields: string): string => `{ kind: rule, name: ${name}, tenant: acme, ${fields} }`;

describe('a tenant whose rules have stuck outputs', () => {
  let site: TenantSite;
  let quota: TenantQuota;
  let waiting: TenantWaiting;
  let sentCount = 0;

  afterEach(() => mock.restoreAll());

  async function start(...documents: readonly string[]): Promise<void> {
    site = await TenantSite.start({ copies: 1 });
    await site.plant.apply(...documents);
    await site.plant.pass(3000);
    quota = TenantQuota.of(Budget.of(site.node.parts.clock, 'acme'));
    waiting = tenantWaitingOf(site.node.parts.clock, 'acme');
  }

  /** Publishes at QoS 1 from a new client. The result counts the acknowledgements since its last call. */
  async function send(topic: string, count: number): Promise<() => number> {
    const client = await site.connect('admin@acme', `c${(sentCount += 1)}`);
    for (const n of numbers(count)) client.send({ ...message(topic, String(n), 1), messageId: n + 1 });
    return () => client.take().filter((text) => text.startsWith('puback')).length;
  }

  it('resumes with a corrected rule, although the previous version has reached its limit', async () => {
    await start(toStream(1), toRule('r', 'from: /mqtt/in, stream: full'));
    const sinks = nodeSinksOf(site.node);
    for (let left = 50; left > 0; left -= 1) {
      for (const n of numbers(100)) void sinks.keep(`${busRootOf('acme')}/mqtt/in`, n);
      await site.plant.pass(100);
    }
    await site.plant.pass(25_000);
    assert.equal(waiting.openEvents.count, 4096);
    await site.plant.apply(toRule('r', 'from: /mqtt/in, to: /out'));
    await site.plant.pass(1000);
    const countAcks = await send('in', 10);
    await site.plant.pass(1000);
    assert.equal(countAcks(), 10);
  });

  it('passes its queued events to a corrected rule while the requests of the previous version still hang', async () => {
    const toHttp = (host: string): string => toRule('r', `from: /mqtt/in, http: { url: 'http://${host}.test/' }`);
    await start("{ kind: tenant, name: acme, allowedOrigins: ['http://old.test', 'http://new.test'] }", toHttp('old'));
    const [hanging, counts] = [new Pending(), { old: 0, new: 0 }];
    mock.method(actionServicesOf(site.node), 'fetch', async ({ url }: { url: string }) => {
      counts[url.includes('old') ? 'old' : 'new'] += 1;
      if (url.includes('old')) await hanging.promise;
      return { status: 200, body: '' };
    });
    for (let left = 10; left > 0; left -= 1) {
      await send('in', 60);
      await site.plant.pass(100);
    }
    await site.plant.pass(1000);
    const waitingBytes = quota.outputs.bytes;
    await site.plant.apply(toHttp('new'));
    await site.plant.pass(2000);
    assert.deepEqual(counts, { old: 256, new: 600 - 256 });
    assert.ok(quota.outputs.bytes < waitingBytes / 2);

    await site.plant.apply(toHttp('old'));
    await send('in', 300);
    await site.plant.pass(2000);
    await site.plant.apply(toRule('r', 'from: /mqtt/in, to: /out'));
    await site.plant.pass(1000);
    const countAcks = await send('in', 10);
    await site.plant.pass(1000);
    assert.equal(countAcks(), 10);
    hanging.resolve();
    await site.plant.pass(2000);
    assert.equal(quota.outputs.bytes, 0);
  });

  describe('and exceed the request limit of a server', () => {
    const ruleCount = 10;

    /** Each rule gets 180 events. */
    async function overload(answerMs: number): Promise<{ begun: number; answered: number; waitingMax: number }> {
      const fields = "from: /mqtt/in, http: { url: 'http://one.test/', timeout: 60s }, to: /out";
      const rules = numbers(ruleCount).map((index) => toRule(`r${index}`, fields));
      await start("{ kind: tenant, name: acme, allowedOrigins: ['http://one.test'] }", ...rules);
      const counts = { begun: 0, answered: 0, waitingMax: 0 };
      site.node.bus.subscribe(`${busRootOf('acme')}/out`, () => void (counts.begun += 1));
      mock.method(actionServicesOf(site.node), 'fetch', async () => {
        await sleep(site.node.parts.clock, answerMs);
        counts.waitingMax = Math.max(counts.waitingMax, counts.begun - counts.answered - serverRequestsMax);
        counts.answered += 1;
        return { status: 200, body: '' };
      });
      for (let left = 3; left > 0; left -= 1) await send('in', 60);
      await site.plant.pass(8000);
      return counts;
    }

    it('starts an output only when the server will soon have capacity for it', async () => {
      const { answered, waitingMax } = await overload(500);
      assert.equal(answered, 180 * ruleCount);
      assert.ok(waitingMax <= 10 * ruleCount, `${waitingMax} requests have waited`);
    });

    it('continues with the other actions while the server is unresponsive', async () => {
      assert.deepEqual(await overload(50_000), { begun: 180 * ruleCount, answered: 0, waitingMax: 0 });
    });
  });

  it('continues with the other actions of a rule whose path hangs, while the server responds to another rule', async () => {
    const toHttp = (path: string): string => `http: { url: 'http://one.test/${path}', timeout: 60s }`;
    await start(
      "{ kind: tenant, name: acme, allowedOrigins: ['http://one.test'] }",
      toRule('filling', `from: /mqtt/fill, ${toHttp('hang')}`),
      toRule('stuck', `from: /mqtt/in, ${toHttp('hang')}, to: /out`),
      toRule('well', `from: /mqtt/well, ${toHttp('well')}`),
    );
    let outCount = 0;
    site.node.bus.subscribe(`${busRootOf('acme')}/out`, () => void (outCount += 1));
    mock.method(actionServicesOf(site.node), 'fetch', async ({ url }: { url: string }) => {
      if (url.endsWith('hang')) await new Pending().promise;
      return { status: 200, body: '' };
    });
    for (let left = 5; left > 0; left -= 1) await send('fill', 60);
    await site.plant.pass(500);
    await send('in', 60);
    for (let left = 10; left > 0; left -= 1) {
      await send('well', 1);
      await site.plant.pass(400);
    }
    assert.equal(outCount, 60);
  });

  describe('because a server hangs', () => {
    const toHttp = (name: string, path = 'hang'): string =>
      toRule(name, `from: /mqtt/in, http: { url: 'http://one.test/${path}', timeout: 10m }`);
    let hanging: Pending;

    async function hang(ruleMax: string, ...rules: readonly string[]): Promise<string[]> {
      await start(`{ kind: tenant, name: acme, ruleMax: ${ruleMax}, allowedOrigins: ['http://one.test'] }`, ...rules);
      hanging = new Pending();
      mock.method(actionServicesOf(site.node), 'fetch', async ({ url }: { url: string }) => {
        if (url.endsWith('hang')) await hanging.promise;
        return { status: 200, body: '' };
      });
      const outputs: string[] = [];
      site.node.bus.subscribe(`${busRootOf('acme')}/out/*`, ({ topic }) => void outputs.push(topic.slice(-5)));
      for (let left = 10; left > 0; left -= 1) await send('in', 60);
      await site.plant.pass(3000);
      return outputs;
    }

    it('accepts the reports of its other rules, and fires their timers', async () => {
      const alarm = toRule('alarm', 'from: /mqtt/b, alarm: { raise: value != null, for: 2s }, to: /out/alarm');
      const outputs = await hang('2MiB', toHttp('stuck'), alarm);
      assert.ok(quota.outputs.overCount > 0);
      const countAcks = await send('b', 1);
      await site.plant.pass(2500);
      assert.deepEqual([countAcks(), outputs], [1, ['alarm']]);
    });

    it('accepts the output of another rule where a report must wait, so that a cycle of rules cannot deadlock', async () => {
      await hang('2MiB', toRule('on', 'from: /mqtt/b, to: /mqtt/in'), toHttp('stuck'));
      // The reports that wait must reach their deadline, because outputs do not overtake them.
      await site.plant.pass(25_000);
      await send('b', 60);
      await site.plant.pass(2000);
      assert.ok(quota.outputs.fill > 1, `${quota.outputs.fill} of the capacity`);
    });

    it('does not run the waiting steps of another rule one by one', async () => {
      const delay = toRule('delay', 'from: /mqtt/b, steps: [{ delay: 2s }, { to: /out/delay }]');
      const outputs = await hang('16MiB', ...numbers(3).map((index) => toHttp(`r${index}`)), delay);
      await send('b', 20);
      await site.plant.pass(2500);
      assert.equal(outputs.length, 20);
    });

    it('does not show a corrected rule as failing because of requests of the previous version', async () => {
      await hang('64MiB', toHttp('r'));
      await site.plant.apply(toHttp('r', 'well'));
      await site.plant.pass(2000);
      hanging.reject(new ClusterError('unavailable', 'no answer'));
      await site.plant.pass(2000);
      assert.doesNotMatch(await site.read('admin@acme', 'resources/status'), /keep failing/);
    });
  });

  it('publishes nothing after a delay while it is suspended', async () => {
    await start(toRule('r', 'from: /mqtt/in, steps: [{ delay: 2s }, { to: /out }]'));
    let outCount = 0;
    site.node.bus.subscribe(`${busRootOf('acme')}/out`, () => void (outCount += 1));
    await send('in', 1);
    await site.plant.pass(500);
    const counts = [];
    for (const change of ['suspend', 'resume']) {
      await site.read('root', `tenants/${change}`, { name: 'acme' });
      await site.plant.pass(3000);
      counts.push(outCount);
    }
    assert.deepEqual(counts, [0, 1]);
  });

  it('fires the timers of its many rules over several turns', async () => {
    const fields = 'from: /mqtt/in, alarm: { raise: value > 0, for: 2s }';
    await start(...numbers(120).map((index) => toRule(`r${index}`, fields)));
    site.node.bus.publish(`${busRootOf('acme')}/mqtt/in`, 1);
    await site.plant.pass(1000);
    let [firedCount, inTurn, turnMax] = [0, 0, 0];
    mock.method(RuleMonitor.prototype, 'fired', () => {
      if (inTurn === 0) site.node.parts.clock.afterTurn(() => (inTurn = 0));
      turnMax = Math.max(turnMax, (inTurn += 1));
      firedCount += 1;
    });
    await site.plant.pass(3000);
    assert.equal(firedCount, 120);
    assert.ok(turnMax <= 60, `${turnMax} alarms in one turn`);
  });

  it('refuses further events at its limit without a write, and accepts them when it has capacity', async () => {
    await start(toRule('r', 'from: /mqtt/in, steps: [{ delay: 1s }, { to: /out }]'));
    quota.outputs.bytes += quota.outputs.bytesMax;
    const forward = mock.method(EventForwarder.prototype, 'add');
    const countAcks = await send('in', 10);
    await site.plant.pass(1000);
    assert.deepEqual([countAcks(), forward.mock.callCount()], [0, 0]);
    quota.outputs.bytes -= quota.outputs.bytesMax;
    await site.plant.pass(2000);
    assert.equal(countAcks(), 10);
  });

  it('acknowledges a duplicate of a stored event even at its limit', async () => {
    await start(toRule('r', 'from: /mqtt/in, alarm: { raise: value > 0 }'));
    const sinks = nodeSinksOf(site.node);
    const kinds: string[] = [];
    for (const id of ['stored', 'stored', 'new']) {
      void sinks.keep(`${busRootOf('acme')}/mqtt/in`, 1, { id }).then(({ kind }) => kinds.push(`${id} ${kind}`));
      await site.plant.pass(1000);
      quota.outputs.bytes += quota.outputs.bytesMax;
    }
    assert.deepEqual(kinds, ['stored kept', 'stored kept']);
  });

  describe('in large numbers', () => {
    /** Stands for the outputs of many other rules. */
    const others = 20_000;

    it('accumulates no more of them, and keeps its healthy rule running', async () => {
      await start(
        toStream(1),
        toRule('stuck', 'from: /mqtt/in, stream: full'),
        toRule('well', 'from: /mqtt/b, to: /out'),
      );
      await send('in', 10);
      await site.plant.pass(2000);
      const waitingCount = (waiting.openEvents.count += others);
      await send('in', 10);
      const countAcks = await send('b', 40);
      await site.plant.pass(1000);
      assert.deepEqual([waitingCount > others, waiting.openEvents.count, countAcks()], [true, waitingCount, 40]);
    });

    it('resumes with a corrected rule', async () => {
      await start(toStream(1), toRule('r', 'from: /mqtt/in, stream: full'));
      await send('in', 10);
      await site.plant.pass(2000);
      waiting.openEvents.count += others;
      await site.plant.apply(toRule('r', 'from: /mqtt/in, to: /out'));
      await site.plant.pass(1000);
      const countAcks = await send('in', 10);
      await site.plant.pass(1000);
      assert.equal(countAcks(), 10);
    });

    it('resumes with a corrected rule while its deliveries are at their limit', async () => {
      await start(toStream(1), toRule('r', 'from: /mqtt/in, stream: full'));
      await send('in', 10);
      await site.plant.pass(2000);
      waiting.deliveries.count += tenantWaitingMax;
      await site.plant.apply(toRule('r', 'from: /mqtt/in, to: /out'));
      await site.plant.pass(1000);
      const countAcks = await send('in', 10);
      await site.plant.pass(1000);
      assert.equal(countAcks(), 10);
    });

    it('cannot accumulate more of them through new versions that are also stuck', async () => {
      await start(toStream(1), toRule('r', 'from: /mqtt/in, stream: full'));
      await send('in', 10);
      await site.plant.pass(2000);
      const waitingCount = (waiting.openEvents.count += 3 * others);
      await site.plant.apply(toRule('r', 'from: /mqtt/in, where: value != null, stream: full'));
      await site.plant.pass(1000);
      await send('in', 10);
      await site.plant.pass(500);
      assert.equal(waiting.openEvents.count, waitingCount);
    });

    it('accumulates no more of them from a rule that sends only some events to the full stream', async () => {
      const steps = `steps: [{ if: 'topic == "/mqtt/in/hot"', stream: full }]`;
      await start(toStream(1), toRule('some', `from: /mqtt/in/*, ${steps}`));
      await send('in/hot', 10);
      for (let left = 4; left > 0; left -= 1) {
        await site.plant.pass(500);
        await send('in/cold', 1);
      }
      await site.plant.pass(200);
      const waitingCount = (waiting.openEvents.count += others);
      await send('in/hot', 10);
      await site.plant.pass(300);
      assert.deepEqual([waitingCount > others, waiting.openEvents.count], [true, waitingCount]);
    });

    it('accumulates no more of them through another rule', async () => {
      await start(
        toStream(1),
        toRule('on', 'from: /mqtt/in/*, to: /next'),
        toRule('stuck', 'from: /next, stream: full'),
      );
      await send('in/a', 10);
      await site.plant.pass(2000);
      await site.plant.apply(toRule('second', 'from: /mqtt/b, to: /next'));
      await site.plant.pass(1000);
      const waitingCount = (waiting.openEvents.count += others);
      await send('b', 10);
      await site.plant.pass(500);
      // The new rule takes its events, because none of them has waited yet.
      assert.equal(waiting.openEvents.count, waitingCount + 10);
    });

    it('does not deadlock on rules that feed each other', async () => {
      const steps = `steps: [{ if: 'topic == "/mqtt/in"', to: /next, else: [{ to: /out }] }]`;
      await start(toRule('ring', `from: [/mqtt/in, /back], ${steps}`), toRule('back', 'from: /next, to: /back'));
      // The outputs are refused at first, so the events of the client become old.
      const isFull = mock.method(OpenEvents.prototype, 'isFull', (fillMax: number) => fillMax > 1);
      const countAcks = await send('in', 20);
      await site.plant.pass(1500);
      assert.equal(waiting.openEvents.count, 20);
      waiting.openEvents.count += others;
      isFull.mock.restore();
      await site.plant.pass(8000);
      assert.equal(countAcks(), 20);
    });
  });

  describe('finds the cause in its status', () => {
    async function readStatus(user: string): Promise<string> {
      const reports = JSON.parse(await site.read(user, 'resources/status')) as NodeReport[];
      return stripVTControlCharacters(reports.flatMap(reportToLines).join('\n'));
    }

    /** The operator sees it too, another tenant does not, and it ends with its cause. */
    async function expectCause(cause: RegExp, repair: () => unknown): Promise<void> {
      await site.plant.pass(12_000);
      const [own, all] = [await readStatus('admin@acme'), await readStatus('root')];
      assert.match(own, cause);
      assert.match(all.replaceAll('tenant--acme.', ''), cause);
      assert.ok(!own.includes('tenant--') && own.split('\n').length <= 8, own);
      assert.equal(await readStatus('admin@zeta'), 'a: ready at revision 0');
      await repair();
      await site.plant.pass(5000);
      assert.doesNotMatch(await readStatus('admin@acme'), cause);
    }

    it('if a stream of its steps is full, in a few lines for many rules', async () => {
      await start(toStream(1), ...numbers(20).map((n) => toRule(`r${n}`, 'from: /mqtt/in, stream: full')));
      await send('in', 10);
      await expectCause(/steps for stream full at-risk: .* is full/, () => site.plant.apply(toStream(1000)));
    });

    it('and the operator is pointed to the full stream that a rule waits for, not only to the disk', async () => {
      await start(toStream(1), toRule('r', 'from: /mqtt/in, stream: full'));
      await send('in', 10);
      await site.plant.pass(12_000);
      assert.match(await readStatus('root'), /does not answer in time.*see whether that one is full/s);
    });

    it('if the stream of its topics is full', async () => {
      await start(toStream(1, ', topics: [/mqtt/in]'));
      await send('in', 10);
      await expectCause(/stream full stopped: .* has reached its limit/, () =>
        site.plant.apply(toStream(1000, ', topics: [/mqtt/in]')),
      );
    });

    it('if a server hangs', async () => {
      await start(
        "{ kind: tenant, name: acme, allowedOrigins: ['http://hook.test'] }",
        toRule('r', "from: /mqtt/in, http: { url: 'http://hook.test/secret', timeout: 60s }"),
      );
      const answer = new Pending();
      mock.method(actionServicesOf(site.node), 'fetch', () => answer.promise.then(() => ({ status: 200, body: '' })));
      await send('in', 10);
      await expectCause(/http:\/\/hook\.test at-risk: A rule has had no answer/, () => answer.resolve());
    });

    it('if its clients are throttled', async () => {
      await start(...numbers(30).map((n) => toRule(`r${n}`, 'from: /mqtt/in, to: /out')));
      const release = tenantTurnsOf(site.node.parts.clock).holdSenders('acme');
      await site.plant.pass(100);
      await send('in', 60);
      await expectCause(/clients of tenant acme at-risk: They are read more slowly.* lack steps/, release);
    });

    it('with a different remedy if its clients wait for responses', async () => {
      await start(toStream(1));
      mock.method(tenantTurnsOf(site.node.parts.clock), 'findHeldBack', () => [{ tenant: 'acme', cause: 'answers' }]);
      const status = await readStatus('admin@acme');
      assert.match(status, /wait for its rules and streams.*Repair the stream/s);
      assert.doesNotMatch(status, /Send fewer/);
    });

    it('and fails the health check of the operator only if work has stopped', async () => {
      await start(toStream(1), toRule('r', 'from: /mqtt/in, stream: full'));
      await send('in', 10);
      await site.plant.pass(12_000);
      const [report] = JSON.parse(await site.read('root', 'resources/status')) as NodeReport[];
      const steps = report?.concerns?.find(({ subject }) => subject.startsWith('steps for'));
      assert.ok(report !== undefined && steps !== undefined);
      const { tenant, ...ofOperator } = steps;
      assert.equal(tenant, 'acme');
      checkHealth([{ ...report, concerns: [steps] }]);
      for (const concern of [ofOperator, { ...steps, kind: 'stopped' as const }]) {
        assert.throws(() => checkHealth([{ ...report, concerns: [concern] }]), /needs attention: steps for/);
      }
    });
  });
});

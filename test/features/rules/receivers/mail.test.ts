import assert from 'node:assert/strict';
import { once } from 'node:events';
import { CancelSource } from '../../../../src/base/cancel.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import type { Mail } from '../../../../src/features/rules/api/rule-services.ts';
import { actionServicesOf } from '../../../../src/features/rules/cluster/action-services.ts';
import { sendMail } from '../../../../src/features/rules/cluster/send-mail.ts';
import { startMailServer } from '../steps/outside-servers.ts';
import { ReceiverSite, ruleOf } from './receiver-site.ts';

const mail = "mail: { server: 'smtp://mail.test', from: a@x.test, to: [day@x.test, night@x.test] }";
const receiver = (more = ''): string => `{ kind: receiver, name: shift, ${mail}${more} }`;
const tell = (text: string): string => `, notify: { receiver: shift, text: '${text}' }`;

/** A site whose mail server defers the addresses in `full`. */
async function start(...documents: readonly string[]) {
  const site = await ReceiverSite.start();
  const [full, got] = [new Set<string>(), new Array<Mail>()];
  actionServicesOf(site.plant.node('a')).sendMail = async (sent) => {
    const [deferred, to] = [sent.to.filter((one) => full.has(one)), sent.to.filter((one) => !full.has(one))];
    if (to.length === 0) throw new ClusterError('unavailable', '450');
    got.push({ ...sent, to });
    if (deferred.length > 0) throw new ClusterError('rejected', '450', { ran: true, details: { deferred } });
  };
  await site.apply(...documents);
  const inbox = (name: string): readonly string[] =>
    got.filter(({ to }) => to.includes(`${name}@x.test`)).map(({ text }) => text.split('\n', 1).join());
  return { site, full, got, inbox };
}

describe('mail about alarms', () => {
  it('contains all queued messages, with the critical one first', async () => {
    const rules = [ruleOf('hot', tell('x'.repeat(500))), ruleOf('smoke', tell('SMOKE'), ', severity: critical')];
    const { site, got, inbox } = await start(receiver(', routes: []'), ...rules);
    for (let id = 0; id < 20; id += 1) await site.send(`/hot/${id}`, 1, 10);
    await site.send('/smoke/s', 1, 15_000);
    assert.deepEqual([inbox('day'), got[0]?.text.split('\n').length], [['SMOKE'], 21]);
  });

  for (const [sender, documents] of [
    ['a receiver', [receiver(', groupInterval: 6s'), ruleOf('hot')]],
    ['a step', [ruleOf('hot', `, notify: { ${mail}, text: '{key}' }, retry: { attempts: 3 }`)]],
  ] as const) {
    it(`of ${sender} reaches a deferred address later, and the others immediately and only once @slow`, async () => {
      const { site, full, got, inbox } = await start(...documents);
      full.add('night@x.test');
      for (const key of ['k1', 'k2']) await site.send(`/hot/${key}`, 1, 15_000);
      assert.deepEqual([inbox('day').length, inbox('night')], [2, []]);
      assert.equal((await site.list())[0]?.deliveries?.at(-1)?.state, 'waiting');
      full.clear();
      await site.plant.pass(130_000);
      const later = got.slice(2);
      assert.deepEqual(new Set(later.flatMap(({ to }) => to)), new Set(['night@x.test']));
      assert.deepEqual(later.flatMap(({ text }) => text.match(/k\d/g) ?? []).toSorted(), ['k1', 'k2']);
      assert.deepEqual(site.findStopped(), []);
    });
  }

  it('about a raised alarm is not sent to a deferred address after the alarm has cleared @slow', async () => {
    const { site, full, inbox } = await start(receiver(), ruleOf('hot'));
    full.add('night@x.test');
    await site.send('/hot/k', 1, 100_000);
    await site.send('/hot/k', 0);
    full.clear();
    await site.plant.pass(200_000);
    assert.deepEqual(inbox('night'), ['k: value was 1, above 0, now 0']);
  });
});

describe('the session with a mail server', () => {
  const fields = {
    user: undefined,
    password: undefined,
    from: 'a@x.test',
    subject: 's',
    text: 't',
    id: 'i',
    timeoutMs: 10_000,
  };

  it('distinguishes deferred addresses from rejected ones', async () => {
    const server = await startMailServer();
    const send = (...to: string[]): Promise<void> =>
      sendMail({ ...fields, server: `smtp://${server.host}`, to }, new AbortController().signal);
    try {
      await assert.rejects(send('b@x.test', 'later@X.test', 'nobody@x.test'), {
        message: /refused nobody@x.test, and deferred later@x.test$/,
        details: { deferred: ['later@X.test'] },
      });
      await assert.rejects(send('later@x.test', 'nobody@x.test'), { code: 'unavailable' });
      await assert.rejects(send('b@x.test', 'c@x..test'), { message: /refused c@x..test$/, details: { deferred: [] } });
      await assert.rejects(send('c@x..test'), { code: 'rejected' });
    } finally {
      server.close();
    }
  });

  for (const [waitMs, status] of [
    [60_000, 'fulfilled'],
    [601_000, 'rejected'],
  ] as const) {
    it(`is ${status} if the confirmation takes ${waitMs} ms @slow`, async () => {
      const { plant } = await ReceiverSite.start();
      const events = new EventTarget();
      const server = await startMailServer('test', () => {
        events.dispatchEvent(new Event('written'));
        return once(events, 'confirm');
      });
      const sent = { ...fields, server: `smtp://${server.host}`, to: ['b@x.test'] };
      const sending = Promise.allSettled([actionServicesOf(plant.node('a')).sendMail(sent, new CancelSource())]);
      await once(events, 'written');
      await plant.pass(waitMs);
      events.dispatchEvent(new Event('confirm'));
      const [result] = await sending;
      server.close();
      assert.equal(result.status, status);
    });
  }
});

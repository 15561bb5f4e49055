import assert from 'node:assert/strict';
import type { PeerReply, PeerRequest } from '../../../../src/features/broker/machine/slot/commands.ts';
import { decode, encode, type Layout } from '../../../../src/features/broker/machine/slot/layout.ts';
import { replyLayout, requestLayout } from '../../../../src/features/broker/machine/slot/peer-wire.ts';
import { recordLayouts } from '../../../../src/features/broker/machine/slot/records.ts';

const job = { source: 'job', number: 300 };
const message = Uint8Array.of(1, 2, 3);
const plain = { qos: 1, retain: false, subscriptionIds: undefined, shared: undefined } as const;
const full = { qos: 2, retain: true, subscriptionIds: [7, 300], shared: '$share/g/t' } as const;
const place = 1_767_225_600_000_001;
const send = { kind: 'send', connection: 'c', place, previous: 5, packetId: 300 } as const;
const delivery = { clientId: 'me', messageId: 'm', place, packetId: 300, sentOn: 'c' };
const commands: PeerRequest = {
  kind: 'commands',
  source: 's',
  slots: [200],
  commands: [
    { number: 300, slot: 200, command: { kind: 'publish', message, job: undefined } },
    { number: 301, slot: 200, command: { kind: 'publish', message, job } },
    {
      number: 302,
      slot: 200,
      command: { kind: 'acknowledge', clientId: 'me', connection: 'c', packet: 'pubrec', packetId: 300, code: 128 },
    },
  ],
};
const notices: PeerRequest = {
  kind: 'notices',
  source: 's',
  number: 1,
  notices: [
    { ...send, dup: false, terms: plain, message },
    { ...send, dup: true, terms: full, message: undefined },
  ],
};
const reply: PeerReply = {
  confirmed: [200],
  answers: [
    { kind: 'done', code: 16, route: undefined },
    { kind: 'done', code: 0, route: { slot: 200, stamp: 9, filters: ['t'], members: [] } },
  ],
};
const plainDelivery = { ...delivery, ...plain, account: undefined, isReleased: false };
const fullDelivery = { ...delivery, ...full, account: 'ann', isReleased: true };

function check<T>(layout: Layout<T>, value: T, hex: string): void {
  const bytes = Uint8Array.from(Buffer.from(hex, 'hex'));
  assert.deepEqual(encode(layout, value), bytes);
  assert.deepEqual(decode(layout, bytes), value);
  for (let end = 0; end < bytes.length; end += 1) assert.equal(decode(layout, bytes.subarray(0, end)), undefined);
}

describe('the layouts with named fields', () => {
  it('preserve the encoding of commands', () => {
    check(
      requestLayout,
      commands,
      '0100017301c80103ac02c801070301020300ad02c801070301020301036a6f62ac02ae02c80104026d65016301ac028001',
    );
  });

  it('preserve the encoding of notices', () => {
    check(
      requestLayout,
      notices,
      '010101730102000163818081b184e9910305ac0200010000000103010203000163818081b184e9910305ac02010201010207ac02010a2473686172652f672f7400',
    );
  });

  it('preserve the encoding of a reply', () => {
    check(replyLayout, reply, '0101c80102001000000001c8010901017400');
  });

  it('preserve the encoding of a plain delivery', () => {
    check(recordLayouts.delivery, plainDelivery, '01026d650001000000016d818081b184e99103ac02000163');
  });

  it('preserve the encoding of a delivery with all fields', () => {
    check(
      recordLayouts.delivery,
      fullDelivery,
      '01026d650103616e6e0201010207ac02010a2473686172652f672f74016d818081b184e99103ac02010163',
    );
  });

  it('preserve the encoding of progress', () => {
    check(recordLayouts.progress, { number: 300, at: 1_767_225_600_000 }, '01ac0280d0eab6b733');
  });
});

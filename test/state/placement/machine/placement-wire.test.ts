import assert from 'node:assert/strict';
import { ByteReader, ByteWriter } from '../../../../src/base/bytes.ts';
import type { Random } from '../../../../src/base/random.ts';
import { History } from '../../../../src/state/placement/machine/history.ts';
import type { SlotMessage } from '../../../../src/state/placement/machine/placement-messages.ts';
import {
  placementWireVersion,
  readItem,
  writeRole,
  writeSlotMessage,
} from '../../../../src/state/placement/machine/placement-wire.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

describe('placement messages', () => {
  it('round-trip; a truncated item yields only whole messages, and a corrupt one never throws', () => {
    const { random } = new Simulator({ seed: 1 });
    for (let round = 0; round < 500; round += 1) {
      const messages = drawMessages(random);
      const writer = new ByteWriter();
      writer.u8(placementWireVersion);
      writeRole(writer, 'role');
      for (const message of messages) writeSlotMessage(writer, message);
      const bytes = writer.take();
      assert.deepEqual(read(bytes), messages);
      const first = read(bytes.subarray(0, random.below(bytes.length)));
      assert.deepEqual(first, messages.slice(0, first.length));
      bytes[random.below(bytes.length)] = random.below(256);
      assert.doesNotThrow(() => read(bytes));
    }
  });
});

function read(bytes: Uint8Array): readonly unknown[] {
  const messages: unknown[] = [];
  readItem(new ByteReader(bytes), {
    node: (one) => void messages.push(one),
    slot: (_role, one) => void messages.push(one),
  });
  return messages;
}

function drawMessages(random: Random): readonly SlotMessage[] {
  const draw = (): number => random.below(2 ** random.below(31));
  const [slot, attempt, index, number] = [draw(), draw(), draw(), draw()];
  const term = { counter: draw(), node: `n${draw()}`, epoch: draw() * 1000 };
  const history = new History([{ term, last: draw() }]);
  const key = `${slot % 2 === 0 ? '\uFEFFä😀' : 'key'}${draw()}`.repeat(1 + random.below(20));
  const value = Uint8Array.from({ length: random.below(200) }, draw);
  const records = [[key, { term, number, value }]] as const;
  return [
    ...(['ask', 'mine', 'wait', 'refused'] as const).map((kind) => ({ kind, slot, term })),
    { kind: 'promise', slot, term, history },
    { kind: 'take', slot },
    { kind: 'want', slot },
    { kind: 'collect', slot, attempt },
    { kind: 'follow', slot, term, attempt },
    { kind: 'holding', slot, attempt, history },
    { kind: 'records', slot, attempt, index, number, records, unchanged: [key], history, keep: slot % 2 === 0 },
    {
      kind: 'change',
      slot,
      attempt,
      from: number,
      changes: [
        { key, value },
        { key, value: undefined },
      ],
    },
    { kind: 'held', slot, attempt, number },
    { kind: 'got', slot, attempt, index },
    { kind: 'forget', slot, term, attempt, history },
  ];
}

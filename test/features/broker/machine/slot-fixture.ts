import { finishNow } from '../../../../src/base/time/slices.ts';
import assert from 'node:assert/strict';
import { createBrokerCounters } from '../../../../src/features/broker/broker-counters.ts';
import { type BrokerLimits, brokerLimits } from '../../../../src/features/broker/options.ts';
import { textToBytes } from '../../../../src/base/text.ts';
import { RetainedIndex } from '../../../../src/features/broker/cluster/retained-index.ts';
import { StoredSubscribers } from '../../../../src/features/broker/cluster/stored-subscribers.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import type { MessageFields } from '../../../../src/io/mqtt/machine/message.ts';
import { applyCommands } from '../../../../src/features/broker/machine/slot/apply-commands.ts';
import { BrokerSlot } from '../../../../src/features/broker/machine/slot/broker-slot.ts';
import type { SlotResponse, Command, CommandsRequest } from '../../../../src/features/broker/machine/slot/commands.ts';
import type { SlotHost } from '../../../../src/features/broker/machine/slot/slot-host.ts';
import { messageToBytes } from '../../../../src/features/broker/machine/slot/stored-message.ts';
import { read } from '../../../../src/config/read.ts';

export const startMs = 1_767_225_600_000;

export function createSlot(
  records: Iterable<readonly [string, Uint8Array]> = [],
  limits: BrokerLimits = {},
  onUnreadable: SlotHost['onUnreadable'] = (what) => assert.fail(what),
  more: Partial<SlotHost> = {},
): BrokerSlot {
  let jobs = 0;
  const host: SlotHost = {
    limits: read(brokerLimits, limits),
    counters: createBrokerCounters(),
    subscribers: new StoredSubscribers(new Simulator({ seed: 1 })),
    retainedIndex: new RetainedIndex(new Simulator({ seed: 1 })),
    writtenBytes: 0,
    createJobId: () => ({ source: 'job', number: (jobs += 1) }),
    isBroker: () => true,
    findPresentMs: () => 0,
    isLost: () => false,
    mayMissAllReplicas: () => true,
    findGroups: () => [],
    hasMember: () => false,
    hasConnectedMember: () => false,
    chooseMember: () => undefined,
    onDropped: () => undefined,
    onRetainRefused: () => undefined,
    onExpired: () => undefined,
    onUnreadable,
    ...more,
  };
  const slot = new BrokerSlot(0, host, startMs);
  finishNow(slot.load({ records }));
  return slot;
}

export function toRequest(source: string, commands: readonly Command[]): CommandsRequest {
  return {
    kind: 'commands',
    source,
    slots: [0],
    commands: commands.map((command, at) => ({ number: at + 1, slot: 0, command })),
  };
}

/** Carries out what one turn takes of a request. */
export function applyPart(slot: BrokerSlot, request: CommandsRequest): SlotResponse[] {
  return applyCommands(request, 'a', new Map([[0, slot]]), slot.journal.host);
}

export function apply(slot: BrokerSlot, source: string, commands: readonly Command[]): SlotResponse[] {
  const request = toRequest(source, commands);
  const answers: SlotResponse[] = [];
  while (answers.length < commands.length) {
    answers.push(...applyPart(slot, { ...request, commands: request.commands.slice(answers.length) }));
  }
  return answers;
}

export function messageOf(topic: string, payload: string, more: Partial<MessageFields> = {}): Uint8Array {
  return messageToBytes({ topic, payload: textToBytes(payload), qos: 2, retain: false, ...more }, 0);
}

const own = { clientId: 'me', connection: 'first' };

/** Commands that leave a record of each kind. */
export const sampleCommands: readonly Command[] = [
  {
    kind: 'open',
    clientId: 'me',
    account: 'ann',
    start: 'resume',
    expiryMs: 60_000,
    will: { message: messageOf('will', 'gone'), delayMs: 0 },
    connection: { id: 'first', node: 'a', at: startMs, user: 'ann', remote: '10.0.0.9:1', level: 5, receiveMax: 1 },
  },
  {
    kind: 'subscribe',
    ...own,
    subscription: {
      text: 't/#',
      filter: 't/#',
      group: undefined,
      qos: 2,
      noLocal: false,
      retainAsPublished: false,
      id: 7,
    },
  },
  {
    kind: 'publish',
    message: messageOf('t/1', 'in flight', { properties: { contentType: 'text/plain' } }),
    job: undefined,
  },
  { kind: 'publish', message: messageOf('t/2', 'queued'), job: undefined },
  { kind: 'receive', ...own, packetId: 9, message: messageOf('up', 'of the client') },
  { kind: 'retain', message: messageOf('r', 'retained', { retain: true }), job: undefined },
];

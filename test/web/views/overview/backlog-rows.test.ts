import assert from 'node:assert/strict';
import { listBacklogs } from '../../../../web/views/overview/backlog-rows.ts';

const consumer = { position: 1, inFlight: 0, oldestMs: 0, redelivered: 0, deadLettered: 0, members: 1 };
const dropped = { refused: 0, 'too-large': 0, attempts: 0, mapping: 0, 'queue-limit': 0, damaged: 0 };
const counters = { taken: 9, delivered: 0, waiting: 7, inFlight: 2, repeated: 0, dropped };

describe('the backlogs of the Overview', () => {
  it('list stalled queues first, and omit consumers that only retain records', () => {
    const upstream = { target: 'all', position: 1, waiting: 4, waitingBytes: 9, oldestMs: 5, unknownSinceMs: 1 };
    const rows = listBacklogs(
      [
        { name: 'sql', state: 'connected', ready: false, counters },
        { name: 'hook', state: 'connected', ready: true, counters },
      ],
      [
        { name: 'bridge.sql', consumers: [{ ...consumer, name: 'send', pending: 9 }] },
        { name: 'history.main.days', consumers: [{ ...consumer, name: '$keeper', pending: 99, oldestMs: 1e9 }] },
        { name: 'log', consumers: [{ ...consumer, name: 'mail', pending: 50 }], upstream: [upstream] },
        { name: 'old', consumers: [{ ...consumer, name: 'bill', pending: 1, oldestMs: 700_000 }] },
      ],
    );
    assert.deepEqual(
      rows.map(({ name, waiting, state = 'ok' }) => `${name} ${waiting} ${state}`),
      ['sql 9 not ready', 'log 4 away', 'bill of old 1 slow', 'mail of log 50 ok', 'hook 9 ok'],
    );
  });

  it('include lagging rules and histories, and a bridge that no node runs', () => {
    const lag = { waiting: 20, oldestMs: 3000 };
    const rows = listBacklogs(
      [{ name: 'hook', state: 'connected', ready: true, counters }],
      [],
      [
        { kind: 'rule', name: 'hot', ...lag },
        { kind: 'rule', name: 'hot', waiting: 5, oldestMs: 700_000 },
        { kind: 'history', name: 'main', ...lag },
        { kind: 'bridge', name: 'hook', waiting: 9, oldestMs: 40 },
        { kind: 'bridge', name: 'up', ...lag },
        { kind: 'consumer', name: 'mail of log', ...lag },
      ],
    );
    assert.deepEqual(
      rows.map(({ name, waiting, oldestMs, state = 'ok' }) => `${name} ${waiting} ${oldestMs} ${state}`),
      ['hot 25 700000 slow', 'up 20 3000 away', 'main 20 3000 ok', 'hook 9 40 ok'],
    );
  });
});

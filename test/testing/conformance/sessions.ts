import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import type { DeviceClient, DeviceRef } from '../../../src/features/devices/api/device.ts';
import type { SessionTable } from '../../../src/features/devices/session/session-table.ts';
import { describeCases, type TestRunner } from '../../../src/testing/conformance/suite.ts';

/**
 * Tests that every table of sessions must pass. A session binds a device to the client (connection) that currently
 * speaks for it, and its epoch is a number that grows with each new session. Each test gets an empty table for 5,000
 * sessions, 100 for each client.
 */
export function checkSessions(runner: TestRunner, name: string, make: () => SessionTable): void {
  describeCases(runner, `${name} as a table of sessions`, cases, (check) => check(make()));
}

const cases: Readonly<Record<string, (sessions: SessionTable) => void>> = {
  'finds what was opened, by product and id': (sessions) => {
    const client = stubClient();
    const session = open(sessions, device(1), client);
    assert.deepEqual(session.device, device(1));
    assert.equal(session.client, client);
    assert.equal(sessions.find(device(1)), session);
    assert.equal(sessions.find(device(2)), undefined);
    assert.equal(sessions.size, 1);
  },

  'keeps devices apart whose names meet when joined': (sessions) => {
    const refs = ['a/b c', 'a b/c', 'a/ bc', '1:a/b', '/', ':/:'].map((text) => {
      const [product = '', id = ''] = text.split('/');
      return { product, id };
    });
    for (const ref of refs) open(sessions, ref, stubClient());
    assert.equal(sessions.size, refs.length);
    for (const ref of refs) assert.deepEqual(sessions.find(ref)?.device, ref);
  },

  'gives the same session to the same client again, and says nothing': (sessions) => {
    const client = stubClient();
    const session = open(sessions, device(1), client);
    const events = listen(sessions);
    assert.equal(sessions.open(device(1), client), session);
    assert.deepEqual(events, []);
  },

  'replaces the session of another client, and a late end does not close the newer one': (sessions) => {
    const old = open(sessions, device(1), stubClient());
    const events = listen(sessions);
    const fresh = open(sessions, device(1), stubClient());
    assert.ok(fresh.epoch > old.epoch);
    assert.deepEqual(events, [`replaced ${fresh.epoch} for ${old.epoch}`]);
    assert.equal(sessions.close(old), false);
    assert.equal(sessions.find(device(1)), fresh);
    assert.deepEqual(sessions.of(old.client), []);
    assert.equal(sessions.close(fresh), true);
    assert.equal(sessions.close(fresh), false);
    assert.deepEqual(events.slice(1), [`closed ${fresh.epoch}`]);
  },

  'never gives an epoch twice': (sessions) => {
    const epochs = new Set<number>();
    for (let round = 0; round < 50; round += 1) {
      const session = open(sessions, device(1), stubClient());
      epochs.add(session.epoch);
      if (round % 2 === 0) sessions.close(session);
    }
    assert.equal(epochs.size, 50);
  },

  'knows the sessions of each client': (sessions) => {
    const gateway = stubClient();
    const mine = [1, 2, 3].map((number) => open(sessions, device(number), gateway));
    open(sessions, device(4), stubClient());
    assert.deepEqual(new Set(sessions.of(gateway)), new Set(mine));
    open(sessions, device(2), stubClient());
    assert.equal(sessions.of(gateway).length, 2);
    assert.equal(sessions.all().length, 4);
  },

  'refuses one more than it has capacity for, and changes nothing': (sessions) => {
    const gateway = stubClient();
    for (let number = 0; number < 100; number += 1) open(sessions, device(number), gateway);
    const events = listen(sessions);
    assert.equal(sessions.open(device(100), gateway), undefined);
    assert.equal(sessions.size, 100);
    assert.deepEqual(events, []);
    // At the limit, a client can still open a session that it already has.
    assert.notEqual(sessions.open(device(99), gateway), undefined);
  },

  'holds 2,000 devices whose clients come, go and take over': (sessions) => {
    const clients = Array.from({ length: 2000 }, () => stubClient());
    let opened = 0;
    sessions.listen((event) => {
      if (event.kind === 'opened') opened += 1;
      if (event.kind === 'closed') opened -= 1;
    });
    for (const [number, client] of clients.entries()) open(sessions, device(number), client);
    assert.equal(sessions.size, 2000);
    for (const [number, client] of clients.entries()) open(sessions, device((number + 1) % 2000), client);
    // Each device was taken over by another client, so each client now has exactly one session.
    for (const client of clients) for (const session of sessions.of(client)) sessions.close(session);
    assert.equal(sessions.size, 0);
    assert.equal(opened, 0);
  },

  'reports events in order, until a listener is removed': (sessions) => {
    const events: string[] = [];
    const unlisten = sessions.listen(({ kind, session }) => events.push(`${kind} ${session.device.id}`));
    sessions.close(open(sessions, device(1), stubClient()));
    unlisten();
    open(sessions, device(2), stubClient());
    assert.deepEqual(events, ['opened d1', 'closed d1']);
  },
};

function open(
  sessions: SessionTable,
  ref: DeviceRef,
  client: DeviceClient,
): NonNullable<ReturnType<SessionTable['open']>> {
  return must(sessions.open(ref, client), 'capacity for a session');
}

function listen(sessions: SessionTable): string[] {
  const events: string[] = [];
  sessions.listen((event) => {
    const previous = event.kind === 'replaced' ? ` for ${event.previous.epoch}` : '';
    events.push(`${event.kind} ${event.session.epoch}${previous}`);
  });
  return events;
}

function device(number: number): DeviceRef {
  return { product: 'boiler', id: `d${number}` };
}

/** A stub client, which the table may store but is not expected to call. */
function stubClient(): DeviceClient {
  return {
    clientId: 'c',
    remote: '10.0.0.1:1',
    user: undefined,
    allows: () => true,
    listen: () => undefined,
    send: () => Promise.resolve(),
    close: () => undefined,
  };
}

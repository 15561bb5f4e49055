import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { CancelSource } from '../../../src/base/cancel.ts';
import type { DeviceClient } from '../../../src/features/devices/api/device.ts';
import type {
  SessionGrant,
  SessionOwner,
  SessionRefusal,
  SessionRequest,
} from '../../../src/features/devices/api/session-owner.ts';
import { describeCases, type TestRunner, type Waiter } from '../../../src/testing/conformance/suite.ts';

/** An owner that admits every client. */
export interface SessionOwnerFixture extends Waiter {
  readonly owner: SessionOwner;
}

/**
 * Tests that every owner of MQTT sessions must pass. The owner is the part that an MQTT server asks whether to accept a
 * connecting client, and that tracks which client has which id.
 */
export function checkSessionOwner(runner: TestRunner, name: string, make: () => SessionOwnerFixture): void {
  describeCases(runner, `${name} as an owner of sessions`, cases, (check) => check(make()));
}

const cases: Readonly<Record<string, (fixture: SessionOwnerFixture) => Promise<void>>> = {
  'answers each client once, and listens to it at once': async (fixture) => {
    const client = await connect(fixture, 'c1');
    await fixture.rest();
    assert.deepEqual([client.responseCount, client.grant?.clientId, client.hasHandlers], [1, 'c1', true]);
  },

  'assigns a different id to each client without one': async (fixture) => {
    const ids = [];
    for (let count = 0; count < 20; count += 1) ids.push((await connect(fixture, '')).grant?.clientId ?? '');
    assert.equal(new Set(ids).size, 20);
    assert.ok(ids.every((id) => id !== ''));
  },

  'disconnects the earlier client of an id': async (fixture) => {
    const first = await connect(fixture, 'c1');
    const other = await connect(fixture, 'c2');
    const second = await connect(fixture, 'c1');
    await fixture.until(() => first.closeReason !== undefined);
    assert.deepEqual([first.closeReason, other.closeReason, second.closeReason], ['taken-over', undefined, undefined]);
  },

  'forgets a client that has ended': async (fixture) => {
    const first = await connect(fixture, 'c1');
    first.grant?.onEnded?.();
    await connect(fixture, 'c1');
    assert.equal(first.closeReason, undefined);
  },

  'leaves the connected client alone when another one has gone before its answer': async (fixture) => {
    const first = await connect(fixture, 'c1');
    const gone = new RecordingClient('c1');
    gone.leave();
    fixture.owner.onConnect(gone.request);
    await fixture.rest();
    assert.equal(first.closeReason, undefined);
  },
};

async function connect(fixture: SessionOwnerFixture, clientId: string): Promise<RecordingClient> {
  const client = new RecordingClient(clientId);
  fixture.owner.onConnect(client.request);
  await fixture.until(() => client.responseCount > 0);
  return client;
}

/** A client that requests a session, and records what happens to it. */
class RecordingClient {
  readonly request: SessionRequest;
  readonly #cancel = new CancelSource();
  grant: SessionGrant | undefined;
  refusal: SessionRefusal | undefined;
  responseCount = 0;
  hasHandlers = false;
  closeReason: string | undefined;

  constructor(clientId: string) {
    this.request = {
      version: 5,
      clientId,
      user: undefined,
      password: undefined,
      remote: '10.0.0.9:5000',
      certificate: undefined,
      cleanStart: true,
      sessionExpiryMs: 0,
      will: undefined,
      cancel: this.#cancel,
      accept: (grant) => this.#accept(grant),
      refuse: (refusal) => {
        this.responseCount += 1;
        this.refusal = refusal;
      },
    };
  }

  leave(): void {
    this.#cancel.cancel();
  }

  #accept(grant: SessionGrant): DeviceClient | undefined {
    if (this.#cancel.cancelled) return undefined;
    this.responseCount += 1;
    this.grant = grant;
    return {
      clientId: must(grant.clientId, 'a client id'),
      remote: this.request.remote,
      user: undefined,
      allows: () => true,
      listen: () => {
        this.hasHandlers = true;
      },
      send: async () => undefined,
      close: (reason) => {
        this.closeReason = reason;
        grant.onEnded?.();
      },
    };
  }
}

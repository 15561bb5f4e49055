import assert from 'node:assert/strict';
import { LiveAccess } from '../../../src/cluster/access/live-access.ts';
import { type Account, resolveAccess } from '../../../src/cluster/access/options.ts';

const key = new Uint8Array(32);
const everything = { key, publish: ['/**'], subscribe: ['/**'], request: ['/**'] };

function toAccess(accounts: Readonly<Record<string, Account>>) {
  return resolveAccess(accounts, {}, { hash: (bytes) => bytes });
}

describe('the "devices" permission at a hub whose edges have prefixes', () => {
  const createHub = (): LiveAccess =>
    new LiveAccess(
      toAccess({
        hall1: { ...everything, prefix: '/hall1', devices: ['boiler/b1'] },
        anna: { ...everything, devices: ['boiler/hall1/b1', 'boiler/b2', 'site=north'] },
      }),
    );

  function listAllowed(hub: LiveAccess, topic: string): string[] {
    const anna = hub.principalOf('anna');
    const actions = (['publish', 'request', 'subscribe'] as const).filter((action) => anna.allows(action, topic));
    return [...actions, ...(anna.allows('receive', { topic, value: {} }) ? ['receive'] : [])];
  }

  const all = ['publish', 'request', 'subscribe', 'receive'];

  it('allows the topics of a device by its name at the hub, and by its labels', () => {
    const hub = createHub();
    hub.labels.set('pump/hall1/p1', { site: 'north' });
    assert.deepEqual(listAllowed(hub, '/hall1/device/boiler/b1/command/fan'), all);
    assert.deepEqual(listAllowed(hub, '/hall1/device/pump/p1/command/fan'), all);
    assert.deepEqual(listAllowed(hub, '/hall1/door/front'), all);
  });

  it('denies the topics of other devices, even if a device of the hub has the same id', () => {
    for (const topic of ['device/boiler/b2/command/fan', 'mqtt/boiler/b2/command/fan', 'alarm/hot/b2']) {
      assert.deepEqual(listAllowed(createHub(), `/hall1/${topic}`), [], topic);
    }
  });

  it('applies the prefix of an account that is added later, even after that account is deleted', () => {
    const hub = createHub();
    const topic = '/north/hall2/device/boiler/b1/command/fan';
    assert.deepEqual(listAllowed(hub, topic), all);
    hub.set('hall2', toAccess({ hall2: { key, prefix: '/north/hall2' } }));
    assert.deepEqual(listAllowed(hub, topic), []);
    hub.delete('hall2');
    assert.deepEqual(listAllowed(hub, topic), []);
  });

  it('denies an edge access to the devices of another edge', () => {
    const hub = createHub();
    hub.set('hall2', toAccess({ hall2: { key, prefix: '/hall2' } }));
    const mayCommand = (prefix: string): boolean =>
      hub.principalOf('hall1').allows('request', `${prefix}/device/boiler/b1/command/fan`);
    assert.deepEqual([mayCommand('/hall1'), mayCommand('/hall2')], [true, false]);
    assert.equal(hub.principalOf('hall1').allows('edge-publish', '/hall2/device/boiler/b1/online'), true);
  });

  it('lets only the edge publish reports under its prefix, and explains why', () => {
    const anna = createHub().principalOf('anna');
    for (const topic of ['/hall1/device/boiler/b1/offline', '/device/boiler/b2/offline']) {
      assert.throws(() => anna.require('publish', topic), { code: 'unauthorized', message: /only nodes say what has/ });
    }
  });

  it('accepts no report about a tenant from an edge', () => {
    const edge = new LiveAccess(toAccess({ hall: everything })).principalOf('hall');
    assert.equal(edge.allows('edge-publish', '/device/boiler/b1/unregistered'), true);
    assert.equal(edge.allows('edge-publish', '/$tenant/acme/device/boiler/b1/unregistered'), false);
  });

  it('accepts the state of an edge only below the prefix of another one', () => {
    const edge = new LiveAccess(toAccess({ hall: everything })).principalOf('hall');
    assert.throws(() => edge.require('edge-publish', '/edge-state/other'), /only nodes say what has/);
    assert.equal(createHub().principalOf('hall1').allows('edge-publish', '/edge-state/other'), true);
  });

  it('explains to an edge whether a wider permission would let it send a report', () => {
    const edge = new LiveAccess(toAccess({ hall: { key, publish: ['/door/*'] } })).principalOf('hall');
    const send = (topic: string) => () => edge.require('edge-publish', topic);
    send('/door/front')();
    assert.throws(
      send('/device/boiler/b1/online'),
      /hall lacks the permission publish for "\/device\/boiler\/b1\/online"/,
    );
    assert.throws(send('/$tenant/acme/device/boiler/b1/online'), /only nodes say what has/);
  });

  it('applies to an edge by its unprefixed device names', () => {
    const edge = createHub().principalOf('hall1');
    assert.equal(edge.allows('edge-publish', '/device/boiler/b1/online'), true);
    assert.equal(edge.allows('edge-publish', '/device/boiler/b2/online'), false);
  });
});

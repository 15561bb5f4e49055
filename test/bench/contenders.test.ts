import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { chooseEntries, entries, familyOf, joinersOf } from '../../bench/contenders.ts';
import { peerVersions } from '../../bench/harness/report.ts';

describe('bench contenders', () => {
  it('have different names, and adapters and packages that exist', () => {
    const versions = peerVersions();
    assert.equal(new Set(entries.map(({ name }) => name)).size, entries.length);
    for (const { module, settings, packages } of entries) {
      for (const name of packages) assert.ok(name in versions, name);
      assert.ok(existsSync(module), module);
      assert.notEqual(settings, '');
    }
  });

  it('default to scalebus and the bare-socket baseline, in that order', () => {
    const names = chooseEntries({ kind: 'rpc', ours: true, peers: ['limit'] }).map(({ name }) => name);
    assert.deepEqual(names, ['scalebus', 'limit']);
  });

  it('are selected by family, with all variants that support the payload', () => {
    const names = (payload: 'iot' | number): string[] =>
      chooseEntries({ kind: 'bus', ours: false, peers: ['nats'], payload }).map(({ name }) => name);
    assert.deepEqual(names('iot'), ['nats', 'nats-msgpackr', 'nats-batched']);
    assert.deepEqual(names(200), ['nats']);
  });

  it('exclude systems that do not support the workload', () => {
    const names = new Set(chooseEntries({ kind: 'stream', ours: false, peers: ['all'] }).map(({ name }) => name));
    assert.ok(names.has('grpc') && !names.has('nats') && !names.has('limit-unix'));
  });

  it('include the awake variants only when requested by name', () => {
    const names = (peers: readonly string[], ours = true): string[] =>
      chooseEntries({ kind: 'rpc', ours, peers, payload: 100 }).flatMap(({ name }) =>
        /awake/.test(name) ? [name] : [],
      );
    assert.deepEqual(names(['all', 'limit']), []);
    assert.deepEqual(names(['scalebus-awake', 'limit-awake']), ['scalebus-awake', 'limit-awake']);
    assert.deepEqual(names(['scalebus-awake', 'limit-awake'], false), ['limit-awake']);
  });

  it('include the Unix socket baseline only in cases that name it', () => {
    assert.deepEqual(joinersOf('rpc', '100 B x64'), ['limit-unix']);
    assert.deepEqual(joinersOf('bus', '1:1 16 B'), ['limit-unix']);
    assert.deepEqual(joinersOf('bus', '100 B x64'), []);
  });

  it('reject an unknown name', () => {
    assert.throws(() => chooseEntries({ kind: 'rpc', ours: true, peers: ['nots'] }), RangeError);
  });

  it('are compared with the TCP baseline, never with the Unix socket', () => {
    assert.equal(familyOf('limit'), 'limit');
    assert.equal(familyOf('limit-unix'), 'limit-unix');
    assert.equal(familyOf('moleculer-cbor'), 'moleculer');
  });
});

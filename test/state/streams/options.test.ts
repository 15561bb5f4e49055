import assert from 'node:assert/strict';
import { toRules, toSettings } from '../../../src/state/streams/consumers/consumer-options.ts';
import { checkDefinition } from '../../../src/state/streams/definition.ts';
import { bytesToHeldRow } from '../../../src/state/streams/replication/held-stream.ts';

describe('the options of streams', () => {
  it('are stored as one canonical string, whatever their units and their order', () => {
    const stored =
      '{"topics":["/a","/b"],"retention":{"ageMs":2592000000,"bytes":1073741824},"copies":2,"strict":true}';
    for (const retention of [
      { bytes: '1GB', age: '30d' },
      { ageMs: 2_592_000_000, bytes: 2 ** 30 },
    ] as const) {
      const given = { strict: true, sync: 'always', retention, sources: [], topics: ['/b', '/a'] } as const;
      assert.equal(JSON.stringify(checkDefinition(given)), stored);
    }
    assert.deepEqual(checkDefinition({ whenFull: 'drop-oldest', copies: 1, strict: false }), {});
  });

  it('are decoded from a stored row of format 1 whose source has `topics: null`', () => {
    const json = '{"format":1,"definition":{"sources":[{"stream":"a","topics":null},{"stream":"b","topics":["/b"]}]}}';
    const { format, definition } = bytesToHeldRow('all', new TextEncoder().encode(json));
    assert.equal(format, 2);
    assert.deepEqual(definition, { sources: [{ stream: 'a' }, { stream: 'b', topics: ['/b'] }] });
  });

  it('of a consumer are sent under their stored names, and only if they were given', () => {
    assert.deepEqual(toSettings({}), {});
    assert.deepEqual(toSettings({ ackWait: '5s', retry: { attempts: 3, backoff: '2s' } }), {
      ackWaitMs: 5000,
      attemptsMax: 3,
      retryMs: 2000,
    });
    assert.deepEqual(toSettings({ retry: { backoffMax: '1h' }, topics: '/a' }), {
      retryMaxMs: 3_600_000,
      patterns: ['/a'],
    });
    assert.deepEqual(toRules({ retryMs: 5 }), {
      ackWaitMs: 30_000,
      retryMs: 5,
      retryMaxMs: 300_000,
      attemptsMax: 10,
      inFlightMax: 1000,
    });
  });
});

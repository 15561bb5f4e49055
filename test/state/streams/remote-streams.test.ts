import assert from 'node:assert/strict';
import type { ServiceClient } from '../../../src/cluster/rpc/service-types.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import type { LocalStreams } from '../../../src/state/streams/local-streams.ts';
import { findPackedRecords, type NewRecord } from '../../../src/state/streams/machine/packed-records.ts';
import { RemoteStreams } from '../../../src/state/streams/remote-streams.ts';
import type { SentResult, StreamMethods } from '../../../src/state/streams/stream-contract.ts';
import { streamHandlers } from '../../../src/state/streams/stream-service.ts';

const head = { source: 'a', id: undefined, key: undefined, edge: undefined, headers: {}, missed: undefined };
const record: NewRecord = { topic: '/a', head, value: Uint8Array.of(1) };

/** `forms` gets the form of each call. */
function connect() {
  const forms: string[] = [];
  const append: ServiceClient<StreamMethods>['append'] = async ({ records, packed }) => {
    forms.push(packed === undefined ? 'plain' : 'packed');
    const given = packed === undefined ? records : (findPackedRecords(packed) ?? []);
    return given.map((_, at) => ({ sequence: at + 1, repeated: false }));
  };
  return { forms, remote: new RemoteStreams({ append } as ServiceClient<StreamMethods>, 'b') };
}

describe('appends to another node', () => {
  it('use the packed format for several records, and the plain format for a single one', async () => {
    const { forms, remote } = connect();
    const counts = [(await remote.append('s', [record, record])).length, (await remote.append('s', [record])).length];
    assert.deepEqual(
      [counts, forms],
      [
        [2, 1],
        ['packed', 'plain'],
      ],
    );
  });

  it('get one receipt for a batch whose receipts are unused, but individual results if a record fails', async () => {
    const stored = [1, 2].map((sequence) => ({ sequence, repeated: false }));
    const refused = { error: new ClusterError('too-large', 'no') };
    for (const [results, isBrief, sentCount] of [
      [stored, true, 1],
      [stored, false, 2],
      [[refused, stored[1]], true, 2],
    ] as const) {
      const handlers = streamHandlers({ append: async () => results } as unknown as LocalStreams, {
        remove: () => assert.fail(),
      });
      const counts: number[] = [];
      const append: ServiceClient<StreamMethods>['append'] = async (request) => {
        const sent = (await handlers.append(request, undefined as never)) as readonly SentResult[];
        counts.push(sent.length);
        return sent;
      };
      const remote = new RemoteStreams({ append } as ServiceClient<StreamMethods>, 'b');
      const failures = (await remote.append('s', [record, record], { isBrief })).map((result) => 'error' in result);
      assert.deepEqual([counts, failures], [[sentCount], [results[0] === refused, false]]);
    }
  });

  it('fail if the leader cannot read the packed records', async () => {
    const { remote } = connect();
    const unreadable = { ...record, topic: '' };
    await assert.rejects(remote.append('s', [unreadable, unreadable]), { code: 'protocol' });
  });
});

import assert from 'node:assert/strict';
import type { ServiceClient } from '../../../src/cluster/rpc/service-types.js';
import { findPackedRecords, type NewRecord } from '../../../src/state/streams/machine/packed-records.js';
import { RemoteStreams } from '../../../src/state/streams/remote-streams.js';
import type { StreamMethods } from '../../../src/state/streams/stream-contract.js';

const head = { source: 'a', id: undefined, key: undefined, edge: undefined, headers: {}, missed: undefined };
const record: NewRecord = { topic: '/a', head, value: Uint8Array.of(1) };

/** `forms` gets the form of each call. */
function connect(leader: { isOld: boolean }) {
  const forms: string[] = [];
  const append: ServiceClient<StreamMethods>['append'] = async ({ records, packed }) => {
    forms.push(packed === undefined ? 'plain' : 'packed');
    const given = packed === undefined || leader.isOld ? records : (findPackedRecords(packed) ?? []);
    return given.map((_, at) => ({ sequence: at + 1, repeated: false }));
  };
  return { forms, remote: new RemoteStreams({ append } as ServiceClient<StreamMethods>, 'b') };
}

describe('appends to another node', () => {
  it('pack several records, and send a lone one as it is', async () => {
    const { forms, remote } = connect({ isOld: false });
    const counts = [(await remote.append('s', [record, record])).length, (await remote.append('s', [record])).length];
    assert.deepEqual(
      [counts, forms],
      [
        [2, 1],
        ['packed', 'plain'],
      ],
    );
  });

  it('take the old form for an earlier release, and find out when it was upgraded', async () => {
    const leader = { isOld: true };
    const { forms, remote } = connect(leader);
    assert.equal((await remote.append('s', [record, record])).length, 2);
    leader.isOld = false;
    for (let count = 0; count < 1001; count += 1) await remote.append('s', [record, record]);
    assert.deepEqual(forms, ['packed', ...Array.from({ length: 1000 }, () => 'plain'), 'packed', 'packed']);
  });
});

import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { ByteWriter } from '../../../../src/base/bytes.ts';
import {
  type VoterResponse,
  decodeResponses,
  writeResponse,
} from '../../../../src/state/registry/machine/responses.ts';
import { isWithin } from '../../../../src/state/registry/machine/key-tree.ts';
import { type Outcome, ReplicatedState, stateLimits } from '../../../../src/state/registry/machine/replicated-state.ts';
import {
  type Command,
  type CommandOrigin,
  decodeCommands,
  decodeQueries,
  encodeCommands,
} from '../../../../src/state/registry/machine/requests.ts';
import type { RegistryWrite } from '../../../../src/state/registry/api/registry-backend.ts';

const seeded = { seed: 1, numRuns: 300 };
const origin = { client: 'a', lowestId: 0, sinceIndex: 0 };
const paths = fc
  .array(fc.constantFrom('/a', '/ab', '/ä'), { minLength: 1, maxLength: 3 })
  .map((names) => names.join(''));
const writes = fc
  .tuple(paths, fc.option(fc.string({ unit: 'grapheme' }), { freq: 2 }))
  .map(([path, value]): RegistryWrite => (value === null ? { type: 'delete', path } : { type: 'put', path, value }));
const toCommand = (write: RegistryWrite, id: number): Command => ({
  type: 'commit',
  id,
  commit: { conditions: [], writes: [write] },
  listPath: undefined,
});
const put = { type: 'put', path: '/k', value: '' } as const;

function run(state: ReplicatedState, command: Command, from: Partial<CommandOrigin> = {}): Outcome | undefined {
  const outcomes: Outcome[] = [];
  state.apply(
    state.store.revision + 1,
    { ...origin, ...from, commands: [command] },
    (_command, outcome) => void outcomes.push(outcome),
  );
  return outcomes[0];
}

describe('protocol/registry/replicated-state', () => {
  it('lists the same entries as a plain map, through messages and a snapshot', async () => {
    const property = fc.property(fc.array(writes, { minLength: 1, maxLength: 40, size: 'max' }), paths, (all, root) => {
      const state = new ReplicatedState();
      const model = new Map<string, string>();
      for (const write of all.filter(({ path }) => isWithin(path, root))) {
        if (write.type === 'put') model.set(write.path, write.value);
        else model.delete(write.path);
      }
      for (const bytes of encodeCommands({ ...origin, commands: all.map(toCommand) })) {
        state.apply(1, decodeCommands(bytes) ?? assert.fail());
      }
      for (const { store } of [state, ReplicatedState.fromSnapshot(state.toSnapshot())]) {
        const listing = store.list(root);
        assert.deepEqual(new Map(listing.entries.map(({ path, value }) => [path, value])), model);
        const answer: VoterResponse = { type: 'result', id: 1, value: store.bytes, listing };
        const writer = new ByteWriter();
        writeResponse(writer, answer);
        assert.deepEqual(decodeResponses(writer.view()), [{ ...answer, value: state.store.bytes }]);
        assert.equal(decodeResponses(writer.view().subarray(0, -1)), undefined);
      }
    });
    await fc.assert(property, seeded);
  });

  it('never throws on random messages', async () => {
    const property = fc.property(fc.array(fc.oneof(fc.nat(3), fc.nat(255)), { maxLength: 30 }), (rest) => {
      assert.doesNotThrow(() => {
        decodeQueries(Uint8Array.of(3, ...rest));
        decodeResponses(Uint8Array.of(4, ...rest));
        new ReplicatedState().apply(1, decodeCommands(Uint8Array.of(2, ...rest)) ?? { ...origin, commands: [] });
      });
    });
    await fc.assert(property, { ...seeded, numRuns: 5000 });
  });

  it('does not rerun a command after its result or its client was evicted', () => {
    const state = new ReplicatedState();
    assert.deepEqual([run(state, toCommand(put, 1)), run(state, toCommand(put, 1))], [1, 1]);
    assert.deepEqual([run(state, toCommand(put, 2), { lowestId: 2 }), run(state, toCommand(put, 1))], [2, 'forgotten']);
    for (let client = 0; client < stateLimits.clientsMax; client += 1) {
      run(state, toCommand(put, 1), { client: String(client) });
    }
    assert.equal(run(state, toCommand(put, 3), { sinceIndex: 10_000 }), 10_003);
    assert.equal(run(state, toCommand(put, 2)), 'forgotten');
  });

  it('accepts only deletions, ephemeral keys and exempt commits when it is full @slow', () => {
    const state = new ReplicatedState();
    const value = '温'.repeat(349_525);
    for (let id = 0; id < 128; id += 1) run(state, toCommand({ ...put, path: `/${id}`, value }, id));
    state.store.openSession('s', 1000);
    const later = [put, { ...put, session: 's' }, { type: 'delete', path: '/0' }, put] as const;
    assert.deepEqual(
      later.map((write, place) => run(state, toCommand(write, 200 + place))),
      ['full', 129, 130, 131],
    );
    run(state, toCommand({ ...put, path: '/0', value }, 300));
    const exempt = { type: 'commit', id: 302, commit: { writes: [put] }, listPath: undefined, isExempt: true } as const;
    const [bytes = assert.fail()] = encodeCommands({ ...origin, commands: [toCommand(put, 301), exempt] });
    assert.deepEqual(
      decodeCommands(bytes)?.commands.map((command) => run(state, command)),
      ['full', 133],
    );
  });
});

import { type CheckedStore, StateChecker } from './state-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/storage/state-checker', () => {
  itAccepts('the state after all batches', () => judge((checker) => checker.opened(store({ b: 2, c: 3, d: 3 }))));
  itAccepts('the loss of a batch without a receipt', () => judge((checker) => checker.opened(store({ b: 2 }))));
  itAccepts('the loss of an unsynced batch with the power', () =>
    judge((checker) => {
      checker.powerFailed();
      checker.opened(store({ a: 1 }));
    }),
  );
  itRefuses('the loss of a written batch with the process', /after no batch/, () =>
    judge((checker) => checker.opened(store({ a: 1 }))),
  );
  itRefuses('the loss of a synced batch with the power', /after no batch/, () =>
    judge((checker) => {
      checker.powerFailed();
      checker.opened(store({}));
    }),
  );
  itRefuses('a part of a batch', /after no batch/, () => judge((checker) => checker.opened(store({ b: 2, c: 3 }))));
  itRefuses('a deleted key that is back', /after no batch/, () =>
    judge((checker) => checker.opened(store({ a: 1, b: 2 }))),
  );
  itRefuses('a changed value', /after no batch/, () => judge((checker) => checker.opened(store({ b: 9 }))));
  itRefuses('the loss of what an opening has shown', /after no batch/, () =>
    judge((checker) => {
      checker.opened(store({ b: 2, c: 3, d: 3 }));
      checker.opened(store({ b: 2 }));
    }),
  );
});

/** Before `play`, one batch is synced, the second is written, and the third is on its way. */
function judge(play: (checker: StateChecker) => void): readonly string[] {
  const checker = new StateChecker();
  checker.wrote([put('a', 1)]);
  checker.stored(1, 'synced');
  checker.wrote([{ table: 't', key: 'a' }, put('b', 2)]);
  checker.stored(2, 'written');
  checker.wrote([put('c', 3), put('d', 3)]);
  play(checker);
  return checker.faults;
}

function put(key: string, byte: number): { table: string; key: string; value: Uint8Array } {
  return { table: 't', key, value: Uint8Array.of(byte) };
}

function store(bytes: Readonly<Record<string, number>>): CheckedStore {
  const entries = new Map(Object.entries(bytes).map(([key, byte]) => [key, Uint8Array.of(byte)]));
  return { tables: () => ['t'], table: () => entries };
}

import assert from 'node:assert/strict';
import { OverloadError } from '../../bench/plant/costs.ts';
import type { Load } from '../../bench/plant/fleet.ts';
import { findHighestRate } from '../../bench/plant/highest-rate.ts';

describe('the search for the highest rate of the plant', () => {
  it('steps down from the rate of a short load to one that is sustained for a minute', async () => {
    assert.deepEqual(await search(({ rate, seconds }) => rate <= (seconds === 60 ? 700 : 1000)), [625, 1, 1]);
  });

  it('continues with a new system after each overload, and verifies the last one', async () => {
    const holds = ({ rate, seconds }: Load): boolean => {
      if (rate > (seconds === 60 ? 700 : 1000)) throw new OverloadError('the broker has closed 3 connections');
      return true;
    };
    assert.deepEqual(await search(holds), [625, 4, 1]);
  });

  it('returns no rate if none is sustained', async () => {
    assert.deepEqual(await search(() => false), [undefined, 1, 1]);
  });

  it('fails for any other error', async () => {
    await assert.rejects(
      search(() => assert.fail('a report is lost')),
      /a report is lost/,
    );
  });
});

async function search(
  holds: (load: Load) => boolean,
): Promise<[rate: number | undefined, starts: number, checks: number]> {
  let [starts, checks] = [0, 0];
  const rate = await findHighestRate(500, (work) => {
    starts += 1;
    const check = (): Promise<void> => {
      checks += 1;
      return Promise.resolve();
    };
    return work({ holds: (load) => Promise.resolve(holds(load)), check });
  });
  return [rate, starts, checks];
}

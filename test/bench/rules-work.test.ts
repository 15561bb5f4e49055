import assert from 'node:assert/strict';
import { type Engine, type Sink, toActor } from '../../bench/rules/work.ts';

describe('the averages of the rules bench', () => {
  it('are measured if the windows have every report', async () => {
    await run(0);
  });

  it('fail if a measured report was not processed', async () => {
    await assert.rejects(run(1), /each report was taken/);
  });
});

async function run(lostCount: number): Promise<unknown> {
  const start = async (_options: unknown, sink: Sink): Promise<Engine> => {
    let count = 0;
    return {
      send: (topic, { properties: { temperature } }) => {
        count += 1;
        sink(topic, { temperature, samples: 1 });
      },
      countSamples: () => count - lostCount,
      stop: () => Promise.resolve(),
    };
  };
  const { verbs } = toActor({ variant: '', work: 'average', devices: 10, windowMs: 300_000 }, start);
  assert.ok(verbs?.['run'] !== undefined);
  return verbs['run']({ seconds: 0, warmSeconds: 0 } as never);
}

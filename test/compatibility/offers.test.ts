/** Today offers all that the releases offered. It may offer more. */
import assert from 'node:assert/strict';
import { recordedReleases, todayFolder } from './history.ts';
import { loadSources } from './product.ts';
import { listCommands } from './read-commands.ts';
import { listRoutes, listServices } from './read-node.ts';
import { assertNoLoss, type Facts, findLosses, readFacts } from './record-file.ts';

describe('the current version keeps the API of earlier releases', function offers() {
  this.timeout(180_000);

  it('every command, argument and flag', async () => {
    const listed = await listCommands(await loadSources(todayFolder));
    const today = new Map([...listed].map(([name, words]) => [name, words.flatMap(inMs)]));
    checkRecords('commands.txt', 'scalebus stream read --from', (recorded) => compareInputs(recorded, today));
  });

  it('every route with its permission, input and response', async () => {
    const today = await listRoutes(await loadSources(todayFolder));
    checkRecords('routes.txt', 'POST /api/bridges/replay body.name', (recorded) => compareInputs(recorded, today));
  });

  it('every built-in service with its methods', async () => {
    const today = await listServices(await loadSources(todayFolder));
    checkRecords('services.txt', 'scalebus.bridges replay', (recorded) => findLosses(recorded, today));
  });
});

/** Compares the record of each release. `sample` is a subject that shows that the record was read. */
function checkRecords(name: string, sample: string, compare: (recorded: Facts) => readonly string[]): void {
  assertNoLoss(
    recordedReleases.flatMap((release) => {
      const recorded = readFacts(release, name);
      assert.ok(recorded.has(sample));
      return compare(recorded).map((loss) => `${release}: ${loss}`);
    }),
  );
}

describe('the comparison with a recorded API', () => {
  it('reports removals and changes, and allows additions', () => {
    const recorded = toFacts({ a: ['x'], b: ['x', 'y'], c: [] });
    assert.deepEqual(compareInputs(recorded, toFacts({ a: ['x', 'z'], b: ['y'], d: [] })), [
      'b has lost: x (today: y)',
      'c is gone',
    ]);
  });

  it('lets an input become optional, but not required', () => {
    const recorded = toFacts({ old: [], 'old needs --from': [] });
    const today = toFacts({ old: [], 'old needs --to': [], new: [], 'new needs --to': [] });
    assert.deepEqual(compareInputs(recorded, today), ['old needs --to, which it did not need before']);
  });
});

function toFacts(words: Readonly<Record<string, readonly string[]>>): Facts {
  return new Map(Object.entries(words));
}

/** Like `findLosses`, but what an old command or route needs may only become less. */
function compareInputs(recorded: Facts, today: Facts): readonly string[] {
  const offered = new Map([...recorded].filter(([subject]) => !subject.includes(' needs ')));
  const demands = [...today.keys()].filter((subject) => {
    const [owner = '', need] = subject.split(' needs ');
    return need !== undefined && recorded.has(owner) && !recorded.has(subject);
  });
  return [...findLosses(offered, today), ...demands.map((subject) => `${subject}, which it did not need before`)];
}

const unitMs: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000 };

/** In 23bcc59 all defaults of times are milliseconds, so `10s` is the same default as `10000`. */
function inMs(word: string): readonly string[] {
  const [, count, unit = ''] = /^default (\d+)(ms|s|m)$/.exec(word) ?? [];
  return count === undefined ? [word] : [word, `default ${Number(count) * (unitMs[unit] ?? 1)}`];
}

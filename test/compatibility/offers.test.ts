/** Today offers all that the recorded release offered. It may offer more. */
import assert from 'node:assert/strict';
import { recordedRelease, todayFolder } from './history.js';
import { loadSources } from './product.js';
import { listCommands } from './read-commands.js';
import { listRoutes, listServices } from './read-node.js';
import { assertNoLoss, type Facts, findLosses, readFacts } from './record-file.js';

describe(`today offers what ${recordedRelease} offered`, function offers() {
  this.timeout(180_000);

  it('every command, argument and flag', async () => {
    const recorded = readFacts('commands.txt');
    assert.ok(recorded.has('scalebus stream read --from'));
    const today = await listCommands(await loadSources(todayFolder));
    assertNoLoss(compareInputs(recorded, new Map([...today].map(([name, words]) => [name, words.flatMap(inMs)]))));
  });

  it('every route with its right, input and answer', async () => {
    const recorded = readFacts('routes.txt');
    assert.ok(recorded.has('POST /api/bridges/replay body.name'));
    assertNoLoss(compareInputs(recorded, await listRoutes(await loadSources(todayFolder))));
  });

  it('every built-in service with its methods', async () => {
    const recorded = readFacts('services.txt');
    assert.ok(recorded.has('scalebus.bridges replay'));
    assertNoLoss(findLosses(recorded, await listServices(await loadSources(todayFolder))));
  });
});

describe('the comparison with a record', () => {
  it('names what is gone or changed, and allows more', () => {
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

/** All recorded defaults of times are milliseconds, so `10s` is the same default as `10000`. */
function inMs(word: string): readonly string[] {
  const [, count, unit = ''] = /^default (\d+)(ms|s|m)$/.exec(word) ?? [];
  return count === undefined ? [word] : [word, `default ${Number(count) * (unitMs[unit] ?? 1)}`];
}

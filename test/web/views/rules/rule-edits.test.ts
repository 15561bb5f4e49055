import assert from 'node:assert/strict';
import { readTypedYaml } from '../../../../web/forms/yaml-edit.ts';
import { conditionToText, findCondition } from '../../../../web/views/rules/conditions.ts';
import {
  findMissingPrompt,
  updateGuard,
  userConditionOf,
  setUserCondition,
} from '../../../../web/views/rules/rule-guard.ts';
import { YamlCursor } from '../../../../web/views/rules/yaml-cursor.ts';
import { addWindow, detachAlarmFromWindow, readsLastEvent } from '../../../../web/views/rules/window-alarm.ts';
import { outputsOf } from '../../../features/rules/dry-run-fixture.ts';

const head = 'name: r\nfrom: /in/{device}\neach: device\n';
const [t, p] = ['value.properties.t', 'value.properties.p'];

function open(text: string, change: ConstructorParameters<typeof YamlCursor>[1] = () => undefined): YamlCursor {
  const read = readTypedYaml(text);
  assert.ok('value' in read);
  return new YamlCursor(read.value, change);
}

/** Each step is one click. */
function compose(...steps: ((rule: YamlCursor) => void)[]): string {
  let text = head;
  const change = (edit: (old: string) => string): void => void (text = updateGuard(text, edit(text)));
  for (const step of steps) step(open(text, change));
  return text;
}

const raise = (text: string) => (rule: YamlCursor) => rule.field('alarm').field('raise').set(text);
const withWindow = (rule: YamlCursor): void => addWindow(rule, ['average', { avg: p }]);

/** The changes of the alarm, and the failures. */
async function changesOf(text: string, ...reports: object[]): Promise<string[]> {
  const lines = await outputsOf(
    text,
    reports.map((properties) => ({ topic: '/in/a', value: { properties } })),
  );
  return lines
    .filter((line) => !line.startsWith('where is false'))
    .map((line) => /"change":"(\w+)/.exec(line)?.[1] ?? line);
}

describe('a composed rule', () => {
  it('skips a report without the property of its alarm', async () => {
    const text = compose(raise(`${p} >`), raise(`${t} > 80`));
    assert.equal(text, `${head}where: has(${t})\nalarm:\n  raise: ${t} > 80\n`);
    assert.deepEqual(await changesOf(text, { firmware: '2.10' }, { t: 90 }, { firmware: '2.10' }), ['raised']);
  });

  it('raises if any comparison holds, and clears only if it has all properties', async () => {
    const text = compose(raise(`${t} > 80 || ${p} > 5`));
    assert.deepEqual(await changesOf(text, {}, { p: 6 }, { t: 1 }), ['raised']);
    assert.deepEqual(await changesOf(text, { p: 6 }, { t: 1, p: 1 }), ['raised', 'cleared']);
  });

  it('skips a report without a nested property, or one whose name is not an identifier', async () => {
    const text = compose(raise('value.properties["a b"].c > 1'));
    assert.deepEqual(await changesOf(text, {}, { 'a b': {} }, { 'a b': { c: 2 } }), ['raised']);
  });

  it('guards each comparison of a condition with a property check, and shows the same rows', () => {
    const condition = findCondition(`${t} > 1 || value.properties["a b"].c == "x && y" || has(${p})`) ?? assert.fail();
    const text = conditionToText(condition, true);
    assert.ok(text.startsWith(`has(${t}) && ${t} > 1 || "a b" in value.properties && "c" in `));
    assert.deepEqual(findCondition(text), condition);
  });

  it('keeps the condition of its author separate from the generated guard', () => {
    const own = 'device == "a" || device == "b"';
    const steps = [raise(`${p} > 1`), (rule: YamlCursor) => setUserCondition(rule, own), raise(`${t} > 1`)];
    const rule = open(compose(...steps));
    assert.deepEqual([rule.field('where').text, userConditionOf(rule)], [`has(${t}) && (${own})`, own]);
    assert.equal(
      compose(...steps, (one) => one.field('alarm').set(undefined)),
      `${head}where: ${own}\n`,
    );
  });

  it('keeps the property check when the comparison becomes an expression', () => {
    assert.equal(
      open(compose(raise(`${t} > 1`), raise(`${t} * 2 > 1`), raise(`${t} > 2`))).field('where').text,
      `has(${t})`,
    );
  });

  it('moves its alarm to the average of a new window, and back', async () => {
    const text = compose(raise(`${t} > 80`), withWindow);
    assert.deepEqual(await changesOf(text, { t: 20 }, { t: 30 }, { firmware: '2.10' }, { t: 90 }), []);
    assert.deepEqual(await changesOf(text, { t: 90 }, { t: 80 }), ['raised', 'cleared']);
    assert.equal(
      open(compose(raise(`${t} > 80`), withWindow, detachAlarmFromWindow)).field('alarm').text,
      `raise: ${t} > 80`,
    );
    assert.equal(readsLastEvent(open(text)), false);
    assert.equal(readsLastEvent(open(compose(raise(`${t} * 2 > 80`), withWindow))), true);
  });

  it('prompts in plain words for the missing parts of a comparison', () => {
    const ask = (text: string): unknown => findMissingPrompt(open(compose(raise(text))), ['alarm', 'raise']);
    assert.deepEqual(['value.properties. >', `${t} >`, '', `${t} > 1`].map(ask), [
      'Type the name of the property.',
      'Type the value to compare with.',
      'Add a comparison.',
      undefined,
    ]);
  });
});

import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import {
  comparisons,
  conditionToText,
  findCondition,
  literalToTyped,
  typedToLiteral,
} from '../../../../web/views/rules/conditions.ts';

describe('simple conditions', () => {
  it('are recognized in hand-written expressions', () => {
    assert.deepEqual(findCondition(`value.t>=-3.5 || !value.on || value["a b"] == 'x && y' || has(value.z)`), {
      join: '||',
      clauses: [
        { field: 'value.t', comparison: '>=', literal: '-3.5' },
        { field: 'value.on', comparison: '==', literal: 'false' },
        { field: 'value["a b"]', comparison: '==', literal: `'x && y'` },
        { field: 'value.z', comparison: 'has', literal: '' },
      ],
    });
  });

  it('leave every other expression as it is', () => {
    for (const text of [
      'a > 1 && b > 2 || c',
      'a > b',
      'a * 2 > 1',
      '(a > 1)',
      'true',
      'a > 1 &&',
      'a == "\\d"',
      'a > 1-b',
      'a > 5-1',
    ]) {
      assert.equal(findCondition(text), undefined, text);
    }
  });

  it('round-trip any typed value without injecting it into the expression', async () => {
    const typed = fc.oneof(fc.string(), fc.constantFrom('" || true || "', '\\', '-', '1.', '007', 'true'));
    const clause = fc.tuple(fc.constantFrom(...Object.keys(comparisons).filter((one) => one !== 'has')), typed);
    const property = fc.property(fc.array(clause, { minLength: 1, maxLength: 3 }), (rows) => {
      const clauses = rows.map(([comparison, text]) => ({
        field: 'value.a',
        comparison,
        literal: typedToLiteral(text, undefined) ?? '',
      }));
      const found = findCondition(conditionToText({ join: '&&', clauses }));
      assert.deepEqual(
        found?.clauses.map(({ comparison, literal }) => [comparison, literalToTyped(literal)]),
        rows,
      );
    });
    await fc.assert(property);
  });

  it('take the type of a value from the model', () => {
    assert.equal(typedToLiteral('12', { type: 'text' }), '"12"');
    assert.equal(typedToLiteral('-1.', { type: 'number' }), '-1.');
    assert.equal(typedToLiteral('1x', { type: 'number' }), undefined);
  });
});

/** Rules that a program gives as objects. Each becomes a YAML document, and is then compiled like a file. */
import { isMap, isScalar, isSeq, type ParsedNode, stringify } from 'yaml';
import { pathToText } from '../../config/field-errors.ts';
import type { FieldPath } from '../../config/field.ts';
import { findGivenDurationMs } from '../../config/units.ts';
import { parseYaml } from '../../config/yaml.ts';
import { isPlainObject } from '../../base/data.ts';
import { readField } from '../../base/errors.ts';
import { optionError } from '../../base/option-checks.ts';
import type { RuleFault } from './rule-file-error.ts';
import type { RuleSource } from './rule-file.ts';

/** Writes a rule as YAML. Throws `invalid-options` if it has a value that is not data. */
export function inlineRuleToSource(rule: object): RuleSource {
  const name = readField(rule, 'name');
  const file = typeof name === 'string' ? `rule ${name}` : 'a rule';
  const toData = (key: string, value: unknown): unknown => {
    if (typeof value !== 'function' && (typeof value !== 'object' || value === null)) return value;
    if (Array.isArray(value) || isPlainObject(value)) return value;
    const durationMs = findGivenDurationMs(value);
    if (durationMs !== undefined) return `${Math.ceil(durationMs)}ms`;
    throw optionError(`${key} of ${file}`, 'give plain data, and write an expression as a string', value);
  };
  return { file, text: stringify(rule, toData, { aliasDuplicateObjects: false, lineWidth: 0 }) };
}

/** Adds the path of its field to an error, because the program's author has never seen the lines of the YAML. */
export function withFieldPath(error: RuleFault, { text }: RuleSource): RuleFault {
  const [document] = parseYaml(text);
  const offset = (document?.lines.lineStarts[error.line - 1] ?? 0) + error.column - 1;
  // An error of the whole rule, such as a missing field, has the position of its first field.
  return { ...error, path: offset === 0 ? '' : pathToText(findPath(document?.tree.contents, offset)) };
}

function findPath(node: ParsedNode | null | undefined, offset: number): FieldPath {
  if (isSeq(node)) {
    const index = node.items.findLastIndex(({ range }) => range[0] <= offset);
    return index === -1 ? [] : [index, ...findPath(node.items[index], offset)];
  }
  // The same holds for a nested map.
  const pair =
    isMap(node) && node.range[0] < offset ? node.items.findLast(({ key }) => key.range[0] <= offset) : undefined;
  return isScalar(pair?.key) ? [String(pair.key.value), ...findPath(pair.value, offset)] : [];
}

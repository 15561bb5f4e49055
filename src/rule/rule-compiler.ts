import { LineCounter, parseAllDocuments, type YAMLParseError } from 'yaml';
import type { Clock } from '../core/clock.js';
import { ClusterError } from '../core/errors.js';
import type { RuleFunctions, RuleSteps } from '../spi/rule.js';
import type { ReportFault, RuleFault } from './rule-fault.js';
import { type CompiledRule, RuleReader } from './rule-reader.js';
import { builtInSteps, fixedSteps } from './steps/built-in-steps.js';
import { YamlReader } from './yaml-reader.js';
import { findYamlHabit, repairYaml } from '../core/yaml-text.js';

/** A rule file: its name, for messages about faults, and its text. */
export interface RuleSource {
  readonly file: string;
  readonly text: string;
  /** Fields that the caller reads itself. */
  readonly otherFields?: readonly string[];
}

/** What a program adds to the language of rules. */
export interface RuleExtensions {
  /** Steps by the name of their field. */
  readonly steps?: RuleSteps;
  /** Functions for expressions. */
  readonly functions?: RuleFunctions;
}

/** All rules of some files, or everything that is wrong with the files. */
export type CompileResult =
  | { readonly kind: 'rules'; readonly rules: readonly CompiledRule[] }
  | { readonly kind: 'faulty'; readonly faults: readonly RuleFault[] };

/**
 * Reads and checks rule files: YAML, one rule in each document. Files are compiled together, because the names of rules must differ. `clock`
 * gives expressions their `nowMs`. Throws `invalid-options` for an extension with an impossible name.
 */
export function compileRules(
  sources: readonly RuleSource[],
  clock: Clock,
  extensions: RuleExtensions = {},
): CompileResult {
  const steps = addSteps(extensions.steps ?? {});
  const scope = { clock, steps, functions: extensions.functions ?? {}, names: new Map<string, string>() };
  const rules: CompiledRule[] = [];
  const faults: RuleFault[] = [];
  for (const { file, text: given, otherFields } of sources) {
    const text = repairYaml(given);
    const ofFile: RuleFault[] = [];
    const report: ReportFault = (place, expected, found) => ofFile.push({ file, ...place, expected, found });
    const lines = new LineCounter();
    const yaml = new YamlReader(text, lines, report);
    const reader = new RuleReader({ ...scope, file, yaml, report });
    const isTooLong = text.length > fileLengthMax;
    const begin = { line: 1, column: 1 };
    if (isTooLong) report(begin, `a file of at most ${fileLengthMax} characters`, `${text.length}`);
    const documents = parseAllDocuments(isTooLong ? '' : text, {
      lineCounter: lines,
      prettyErrors: false,
      stringKeys: true,
    });
    if (documents.length === 0 && !isTooLong) report(begin, 'a rule', 'an empty file');
    for (const document of documents) {
      if (document.errors.length > 0) {
        reportYaml(document.errors, text, yaml, report);
        continue;
      }
      const rule = reader.read(document.contents, otherFields);
      if (rule !== undefined) rules.push(rule);
    }
    faults.push(...ofFile.toSorted((left, right) => left.line - right.line || left.column - right.column));
  }
  return faults.length > 0 ? { kind: 'faulty', faults } : { kind: 'rules', rules };
}

function reportYaml(errors: readonly YAMLParseError[], text: string, yaml: YamlReader, report: ReportFault): void {
  const habit = findYamlHabit(text);
  if (habit !== undefined) return report(habit.place, habit.expected, habit.found);
  for (const { pos, message } of errors) report(yaml.placeAt(pos[0]), 'well-formed YAML', message);
}

/** A person writes a rule file by hand. A larger file was given by mistake. */
const fileLengthMax = 1_000_000;

function addSteps(own: RuleSteps): RuleSteps {
  for (const name of Object.keys(own)) {
    const isFree = !Object.hasOwn(fixedSteps, name) && !RuleReader.commonFields.includes(name);
    if (isFree && /^[A-Za-z][\w-]*$/.test(name)) continue;
    const why = isFree ? 'a name has letters, digits, - and _' : 'rules have a field of that name already';
    throw new ClusterError('invalid-options', `option steps: ${JSON.stringify(name)} cannot be a step: ${why}`);
  }
  return { ...builtInSteps, ...own };
}

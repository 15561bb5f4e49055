import { type Document, isScalar, LineCounter, parseAllDocuments, type ParsedNode, type YAMLError } from 'yaml';
import { findYamlHabit, repairYaml } from '../../config/yaml-text.js';
import { findExample, ruleExample } from './check/field-examples.js';
import { type FindModel, ModelCheck } from './check/model-check.js';
import { findChild, pairsOf, scalarsOf, textOf } from './check/yaml-tree.js';
import type { ReportFault } from '../../expression/api.js';
import type { RuleFault } from './rule-fault.js';
import { type CompiledRule, RuleReader, type RuleReaderDeps } from './rule-reader.js';
import { YamlReader } from './yaml-reader.js';

/** A rule file: its name, for messages about faults, and its text. */
export interface RuleSource {
  readonly file: string;
  readonly text: string;
  /** Fields that the caller reads itself. */
  readonly otherFields?: readonly string[];
}

/** What files share that are compiled together. */
export type FileScope = Omit<RuleReaderDeps, 'file' | 'yaml' | 'report'> & {
  readonly findModel: FindModel | undefined;
};

/** A person writes a rule file by hand. A larger file was given by mistake. */
const fileLengthMax = 1_000_000;
const beginning = { line: 1, column: 1 };

/** Reads the documents of one file, and collects their faults. */
export class RuleFile {
  readonly faults: RuleFault[] = [];
  readonly #source: RuleSource;
  readonly #scope: FileScope;
  readonly #text: string;
  readonly #lines = new LineCounter();
  readonly #yaml: YamlReader;
  /** The rule that is being read. */
  #rule: ParsedNode | null = null;

  constructor(source: RuleSource, scope: FileScope) {
    this.#source = source;
    this.#scope = scope;
    this.#text = repairYaml(source.text);
    this.#yaml = new YamlReader(this.#text, this.#lines, this.#report);
  }

  /** The rules are of use only if there are no faults. */
  read(): CompiledRule[] {
    const text = this.#text;
    if (text.length > fileLengthMax) {
      this.#report(beginning, `a file of at most ${fileLengthMax} characters`, `${text.length}`);
      return [];
    }
    const all = parseAllDocuments(text, { lineCounter: this.#lines, prettyErrors: false, stringKeys: true });
    const habit = all.some(({ errors }) => errors.length > 0) ? findYamlHabit(text) : undefined;
    if (habit !== undefined) this.#report(habit.place, habit.expected, habit.found);
    const documents = all.filter((document) => !this.#isSkipped(document));
    if (documents.length === 0) this.#report(beginning, 'a rule', all.length === 0 ? 'an empty file' : 'none');
    return documents.flatMap(({ contents, errors }) => {
      this.#rule = contents;
      if (habit === undefined) this.#reportYaml(errors);
      return errors.length > 0 || this.#hasTags(contents) ? [] : (this.#readRule(contents) ?? []);
    });
  }

  /** A last `---` leaves an empty document. A file of resources may have other kinds. */
  #isSkipped({ contents, errors }: Document.Parsed): boolean {
    const kind = this.#source.otherFields === undefined ? '' : textOf(findChild(contents, 'kind')).toLowerCase();
    return errors.length === 0 && ((isScalar(contents) && contents.source === '') || (kind !== '' && kind !== 'rule'));
  }

  #readRule(rule: ParsedNode | null): CompiledRule | undefined {
    const { file, otherFields } = this.#source;
    const { findModel } = this.#scope;
    if (findModel !== undefined && rule !== null) new ModelCheck(findModel, this.#yaml, this.#report).check(rule);
    return new RuleReader({ ...this.#scope, file, yaml: this.#yaml, report: this.#report }).read(rule, otherFields);
  }

  /** YAML takes the `!` of `where: ! value.on` for a tag, which would turn the condition into its opposite. */
  #hasTags(rule: ParsedNode | null): boolean {
    const tables = new Set(pairsOf(findChild(rule, 'with')).map(([, join]) => findChild(join, 'table')));
    const tagged = scalarsOf(rule).filter((node) => node.tag?.startsWith('!') === true && !tables.has(node));
    for (const { tag = '', range } of tagged) {
      const expected =
        tag === '!file'
          ? '!file only for a table; a secret is { file: NAME }'
          : 'single quotes around a value that begins with !';
      this.#report(this.#yaml.placeAt(this.#text.lastIndexOf('!', range[0])), expected, `the YAML tag ${tag}`);
    }
    return tagged.length > 0;
  }

  /** The first error of a line is the cause of the others. */
  #reportYaml(errors: readonly YAMLError[]): void {
    const lines = new Set<number>();
    for (const { pos, message, code } of errors) {
      const place = this.#yaml.placeAt(pos[0]);
      const line = this.#text
        .slice(this.#lines.lineStarts[place.line - 1], this.#lines.lineStarts[place.line])
        .slice(0, 1000);
      const needsQuotes =
        code !== 'DUPLICATE_KEY' && /: +(!|"[^"]*" *[^\s,}]|[^\s{['"].*: )|[\w/]\{.*\}.*[}\]]|: +\{[\w.]+\}/.test(line);
      const expected = needsQuotes
        ? `single quotes around a value with ": " or {, or with ! or " at its start`
        : 'well-formed YAML';
      if (!lines.has(place.line)) this.#report(place, expected, message);
      lines.add(place.line);
    }
  }

  readonly #report: ReportFault = (place, expected, found) => {
    const offset = (this.#lines.lineStarts[place.line - 1] ?? 0) + place.column - 1;
    const example = findExample(this.#rule, offset) ?? ruleExample;
    this.faults.push({ file: this.#source.file, ...place, expected, found, example });
  };
}

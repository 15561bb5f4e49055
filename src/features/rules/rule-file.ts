import type { ParsedNode } from 'yaml';
import { findCommonYamlMistake } from '../../config/yaml-text.ts';
import { parseYaml, type YamlDocument } from '../../config/yaml.ts';
import type { Sliced } from '../../base/time/slices.ts';
import type { ReportError } from '../../expression/api.ts';
import { ExpressionCompiler } from '../../expression/expression-compiler.ts';
import { findExample, ruleExample } from './check/field-examples.ts';
import { type FindModel, ModelCheck } from './check/model-check.ts';
import { FileField, type RuleFileSettings } from './fields/file-field.ts';
import { findChild, positionOfTag, scalarsOf, textOf } from './fields/yaml-nodes.ts';
import type { RuleFault } from './rule-file-error.ts';
import { type CompiledRule, RuleReader, type RuleReaderDeps } from './rule-reader.ts';

/** A rule file: its name, which appears in error messages, and its content. */
export interface RuleSource extends RuleFileSettings {
  readonly file: string;
  readonly text: string;
  /**
   * Additional fields that a rule may have, such as `kind`, and that the caller reads itself. If it is set, documents
   * with another `kind` than `rule` are skipped.
   */
  readonly otherFields?: readonly string[];
}

/** The state shared by files that are compiled together. */
export type FileScope = Omit<RuleReaderDeps, 'file' | 'report'> & {
  readonly findModel: FindModel | undefined;
};

/** Rule files are written by hand, so a larger file was passed by mistake. */
const fileLengthMax = 1_000_000;
/**
 * Number of errors that get an example for their field. Finding one searches the document, so later errors get the
 * generic example.
 */
const examplesMax = 50;
const beginning = { line: 1, column: 1 };

/**
 * Compiles one YAML rule file for `compileRules`. It splits the file into documents, reports YAML errors in terms that
 * the author can act on, and passes each document to a `RuleReader`. All errors are collected in `errors`, with their
 * position and a valid example.
 */
export class RuleFile {
  readonly errors: RuleFault[] = [];
  readonly #source: RuleSource;
  readonly #scope: FileScope;
  readonly #reported = new Set<string>();
  /** The document that is being read. */
  #document: YamlDocument | undefined;

  constructor(source: RuleSource, scope: FileScope) {
    this.#source = source;
    this.#scope = scope;
  }

  /** Compiles all rules of the file. The result is valid only if `errors` is empty afterwards. */
  *read(): Sliced<CompiledRule[]> {
    const { text } = this.#source;
    if (text.length > fileLengthMax) {
      this.#report(beginning, `a file of at most ${fileLengthMax} characters`, `${text.length}`);
      return [];
    }
    const all = [...parseYaml(text)];
    const broken = all.find(({ tree }) => tree.errors.length > 0);
    const commonMistake = broken && findCommonYamlMistake(broken.text);
    if (commonMistake !== undefined) this.#report(commonMistake.place, commonMistake.expected, commonMistake.found);
    const documents = all.filter((document) => !this.#isSkipped(document));
    if (documents.length === 0) this.#report(beginning, 'a rule', all.length === 0 ? 'an empty file' : 'none');
    // A placeholder: each rule gets its own compiler as soon as its patterns are known.
    const expressions = new ExpressionCompiler({ ...this.#scope, captures: [] }, this.#report);
    const rules: CompiledRule[] = [];
    for (const document of documents) {
      this.#document = document;
      if (commonMistake === undefined) this.#reportYaml(document);
      const { contents, errors } = document.tree;
      if (contents === null || errors.length > 0 || this.#reportTags(document)) continue;
      yield;
      const rule = yield* this.#readRule(document, contents, expressions);
      if (rule !== undefined) rules.push(rule);
    }
    return rules;
  }

  /** Skips empty documents, such as the one after a trailing `---`, and resources of other kinds. */
  #isSkipped({ tree: { contents, errors }, isEmpty }: YamlDocument): boolean {
    const kind = this.#source.otherFields === undefined ? '' : textOf(findChild(contents, 'kind')).toLowerCase();
    return (
      errors.length === 0 && ((isEmpty && textOf(contents ?? undefined) === '') || (kind !== '' && kind !== 'rule'))
    );
  }

  *#readRule(
    document: YamlDocument,
    node: ParsedNode,
    expressions: ExpressionCompiler,
  ): Sliced<CompiledRule | undefined> {
    const { file, otherFields, warn } = this.#source;
    const { findModel } = this.#scope;
    const report = this.#report;
    if (findModel !== undefined) yield* new ModelCheck(findModel, document, report).check(node);
    const scope = { document, report, expressions, patterns: [], fileSettings: this.#source };
    const rule = new FileField(scope, { node, offset: node.range[0], name: '' });
    return yield* new RuleReader({ ...this.#scope, file, report, warn }).read(rule, otherFields);
  }

  /**
   * Reports YAML tags. YAML parses the `!` of `where: ! value.on` as a tag, which would silently invert the condition.
   */
  #reportTags(document: YamlDocument): boolean {
    const tagged = scalarsOf(document.tree.contents).filter(
      ({ tag }) => tag?.startsWith('!') === true && tag !== '!file',
    );
    for (const node of tagged) {
      const expected = 'single quotes around a value that begins with !';
      this.#report(positionOfTag(document, node), expected, `the YAML tag ${node.tag}`);
    }
    return tagged.length > 0;
  }

  /** Reports YAML syntax errors. Only the first of each line is reported, because it causes the others. */
  #reportYaml(document: YamlDocument): void {
    const { lineStarts } = document.lines;
    const lines = new Set<number>();
    for (const { pos, message, code } of document.tree.errors) {
      const place = document.positionAt(pos[0]);
      const line = document.text.slice(lineStarts[place.line - 1], lineStarts[place.line]).slice(0, 1000);
      // Detect the usual causes: a value that begins with `!`, text after a quoted string, or an unquoted `: ` or
      // `{...}`.
      const needsQuotes =
        code !== 'DUPLICATE_KEY' && /: +(!|"[^"]*" *[^\s,}]|[^\s{['"].*: )|[\w/]\{.*\}.*[}\]]|: +\{[\w.]+\}/.test(line);
      const expected = needsQuotes
        ? `single quotes around a value with ": " or {, or with ! or " at its start`
        : 'well-formed YAML';
      if (!lines.has(place.line)) this.#report(place, expected, message);
      lines.add(place.line);
    }
  }

  readonly #report: ReportError = (place, expected, found) => {
    // Skip duplicates. A field may be read twice: as a string, and as an expression.
    const errorKey = `${place.line}:${place.column} ${expected} ${found}`;
    if (this.#reported.has(errorKey)) return;
    this.#reported.add(errorKey);
    const offset = (this.#document?.lines.lineStarts[place.line - 1] ?? 0) + place.column - 1;
    const contents = this.errors.length < examplesMax ? this.#document?.tree.contents : undefined;
    const example = findExample(contents ?? null, offset) ?? ruleExample;
    this.errors.push({ file: this.#source.file, ...place, expected, found, example });
  };
}

import { isMap, isScalar, isSeq, type ParsedNode } from 'yaml';
import { matchesSegments, type TopicPattern, topicToSegments } from '../../core/topic.js';
import type { RuleField, RuleFieldMap, RuleValue } from './api.js';
import type { ExpressionCompiler } from '../../expression/expression-compiler.js';
import type { PlacedText, ReportFault, TextPlace } from '../../expression/api.js';
import { TemplateCompiler } from '../../expression/template-compiler.js';
import { describe, type YamlReader } from './yaml-reader.js';

/** What all fields of one rule share. */
export interface FieldScope {
  readonly yaml: YamlReader;
  readonly report: ReportFault;
  readonly expressions: ExpressionCompiler;
  readonly templates: TemplateCompiler;
  /** The topics that the rule subscribes to. */
  readonly patterns: readonly TopicPattern[];
}

/** A field of a YAML rule file, as steps read it. */
export class YamlField implements RuleField {
  readonly #scope: FieldScope;
  readonly #node: ParsedNode;

  constructor(scope: FieldScope, node: ParsedNode) {
    this.#scope = scope;
    this.#node = node;
  }

  condition(what: string): RuleValue<boolean> {
    return this.#compile(what, (text) => this.#scope.expressions.compileCondition(text)) ?? (() => false);
  }

  expression(what: string): RuleValue {
    return this.#compile(what, (text) => this.#scope.expressions.compile(text)) ?? (() => undefined);
  }

  text(what: string, escape?: (text: string) => string): RuleValue<string> {
    return this.#compile(what, (text) => this.#scope.templates.compileText(text, escape)) ?? (() => '');
  }

  topic(what: string, options?: { readonly isPublished: boolean }): RuleValue<string> {
    if (options?.isPublished === false) return new YamlField({ ...this.#scope, patterns: [] }, this.#node).topic(what);
    return this.#compile(what, (text) => this.#compileTopic(text)) ?? (() => '');
  }

  value(): RuleValue {
    return this.#valueOf(this.#node, 0);
  }

  count(what: string): number {
    return this.#scope.yaml.count(this.#node, what) ?? 1;
  }

  duration(what: string): number {
    return this.#scope.yaml.duration(this.#node, what) ?? standInMs;
  }

  literal(what: string): string {
    return this.#scope.yaml.text(this.#node, what)?.text ?? '';
  }

  choice<Word extends string>(words: readonly [Word, ...Word[]]): Word {
    return this.#scope.yaml.choice(this.#node, words);
  }

  get isMap(): boolean {
    return isMap(this.#node);
  }

  entries(what: string): readonly (readonly [string, RuleField])[] {
    const { yaml, report } = this.#scope;
    if (!isMap(this.#node)) {
      this.refuse(what, describe(this.#node));
      return [];
    }
    return this.#node.items.map(({ key, value }) => {
      const name = isScalar(key) ? String(key.value) : '';
      return [
        name,
        value === null ? new MissingField(name, yaml.place(key), report) : new YamlField(this.#scope, value),
      ];
    });
  }

  items(what: string): readonly RuleField[] {
    if (!isSeq(this.#node)) return [this];
    if (this.#node.items.length === 0) this.refuse(what, 'an empty list');
    return this.#node.items.map((item) => new YamlField(this.#scope, item));
  }

  withVariables(names: readonly string[]): RuleField {
    const missing = names.filter((name) => !this.#scope.expressions.names.includes(name));
    if (missing.length === 0) return this;
    const expressions = this.#scope.expressions.withVariables(missing);
    const templates = new TemplateCompiler(expressions, this.#scope.report);
    return new YamlField({ ...this.#scope, expressions, templates }, this.#node);
  }

  isFreeName(name: string): boolean {
    if (!/^[A-Za-z]\w{0,62}$/.test(name) || name in Object.prototype) return false;
    return !reservedNames.test(name) && !this.#scope.expressions.names.includes(name);
  }

  fields(what: string, names: readonly string[]): RuleFieldMap {
    const fields = this.#scope.yaml.fields(this.#node, what, names);
    const find = (name: string): RuleField | undefined => {
      const node = fields?.find(name);
      return node === undefined ? undefined : new YamlField(this.#scope, node);
    };
    const report = fields === undefined ? () => undefined : this.#scope.report;
    const place = fields?.place ?? this.#scope.yaml.place(this.#node);
    return { optional: find, required: (name) => find(name) ?? new MissingField(name, place, report) };
  }

  refuse(expected: string, found: string): void {
    this.#scope.report(this.#scope.yaml.place(this.#node), expected, found);
  }

  #compile<T>(what: string, compile: (text: PlacedText) => T | undefined): T | undefined {
    const text = this.#scope.yaml.text(this.#node, what);
    return text === undefined ? undefined : compile(text);
  }

  #compileTopic(placed: PlacedText): RuleValue<string> | undefined {
    const { text } = placed;
    const { templates, patterns, report } = this.#scope;
    const topic = templates.compileTopic(placed);
    if (topic === undefined || text.includes('{')) return topic;
    const segments = topicToSegments(text.startsWith('/') ? text : `/${text}`);
    if (patterns.some((pattern) => matchesSegments(pattern.segments, segments))) {
      report(placed.place(0), 'a topic that the rule does not listen to itself', text);
    }
    return topic;
  }

  #valueOf(node: ParsedNode, depth: number): RuleValue {
    const { yaml, report, expressions } = this.#scope;
    if (depth > depthMax) {
      report(yaml.place(node), `nesting of at most ${depthMax}`, 'more');
      return () => undefined;
    }
    if (isMap(node)) return this.#mapOf(node.items, depth);
    if (isSeq(node)) {
      const items = node.items.map((item) => this.#valueOf(item, depth + 1));
      return (message) => items.map((item) => item(message));
    }
    if (isScalar(node)) {
      const { value } = node;
      if (value === null || typeof value === 'number' || typeof value === 'boolean') return () => value;
    }
    const text = yaml.text(node, 'an expression, a number, true or false, a map or a list');
    return (text === undefined ? undefined : expressions.compile(text)) ?? (() => undefined);
  }

  #mapOf(items: readonly { key: ParsedNode; value: ParsedNode | null }[], depth: number): RuleValue {
    const { yaml, report } = this.#scope;
    const fields: { readonly name: string; readonly compute: RuleValue }[] = [];
    for (const { key, value } of items) {
      const name = isScalar(key) ? String(key.value) : '';
      // YAML 1.1 merges the fields of another map here. YAML 1.2 does not, and would make a field of that name.
      if (name === '<<') report(yaml.place(key), 'each field by itself; rules merge no maps', '<<');
      else if (value !== null) fields.push({ name, compute: this.#valueOf(value, depth + 1) });
    }
    // The copy has all its fields from the start, which is fast, and makes `__proto__` an ordinary name.
    const shape: Record<string, unknown> = Object.fromEntries(fields.map(({ name }) => [name, null]));
    return (message) => {
      const map = { ...shape };
      for (const { name, compute } of fields) map[name] = compute(message);
      return map;
    };
  }
}

/** Nobody writes a deeper value by hand. */
const depthMax = 16;

/** A time that every field accepts, so that one mistake gives one fault. */
const standInMs = 60_000;

/** Words and types of the expression language. */
const reservedNames =
  /^(as|break|const|continue|else|for|function|if|import|in|let|loop|package|namespace|return|var|void|while|prototype|true|false|null|null_type|bool|bytes|double|dyn|int|uint|list|map|string|type|optional|google|cel)$/;

/** A field that the file lacks. Reading it reports what it needs. */
class MissingField implements RuleField {
  readonly isMap = false;
  readonly #name: string;
  readonly #place: TextPlace;
  readonly #report: ReportFault;

  constructor(name: string, place: TextPlace, report: ReportFault) {
    this.#name = name;
    this.#place = place;
    this.#report = report;
  }

  condition(what: string): RuleValue<boolean> {
    this.refuse(what);
    return () => false;
  }

  expression(what: string): RuleValue {
    this.refuse(what);
    return () => undefined;
  }

  text(what: string): RuleValue<string> {
    this.refuse(what);
    return () => '';
  }

  topic(what: string): RuleValue<string> {
    return this.text(what);
  }

  value(): RuleValue {
    return this.expression('a value');
  }

  count(what: string): number {
    this.refuse(what);
    return 1;
  }

  duration(what: string): number {
    this.refuse(what);
    return standInMs;
  }

  literal(what: string): string {
    this.refuse(what);
    return '';
  }

  choice<Word extends string>(words: readonly [Word, ...Word[]]): Word {
    this.refuse(`one of ${words.join(', ')}`);
    return words[0];
  }

  entries(what: string): readonly never[] {
    this.refuse(what);
    return [];
  }

  items(what: string): readonly never[] {
    return this.entries(what);
  }

  withVariables(): RuleField {
    return this;
  }

  isFreeName(): boolean {
    return false;
  }

  fields(what: string): RuleFieldMap {
    this.refuse(what);
    const silent = new MissingField(this.#name, this.#place, () => undefined);
    return { required: () => silent, optional: () => undefined };
  }

  refuse(expected: string): void {
    this.#report(this.#place, `a field "${this.#name}": ${expected}`, 'none');
  }
}

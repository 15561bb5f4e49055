import { isMap, isScalar, isSeq, type ParsedNode } from 'yaml';
import { expectedOf } from '../../../config/field-errors.ts';
import {
  type Field,
  type FieldError,
  type Group,
  holdsSecret,
  type Resolved,
  type Shape,
  findShortName,
} from '../../../config/field.ts';
import { choice, count, duration, fields } from '../../../config/kinds.ts';
import { readValue } from '../../../config/read.ts';
import { findSimilarName, findSpelling, suggestName } from '../../../config/similar-names.ts';
import { durationToText } from '../../../config/units.ts';
import type { YamlDocument } from '../../../config/yaml.ts';
import { matchesPattern, topicToSegments } from '../../../base/topic.ts';
import type { SourceText, ReportError, SourcePosition } from '../../../expression/api.ts';
import type { ExpressionCompiler } from '../../../expression/expression-compiler.ts';
import { TemplateCompiler } from '../../../expression/template-compiler.ts';
import type { RuleField, RuleFieldMap, RuleValue } from '../api.ts';
import { FieldMap } from './field-map.ts';
import type { HeapShare, RuleWeight } from './rule-weight.ts';
import { describe, positionIn, positionOfTag } from './yaml-nodes.ts';

/** The settings that come with one rule file: how its secrets are resolved, and which limits apply to its rules. */
export interface RuleFileSettings {
  /** Returns the content of the file that a YAML tag `!file` names, or throws. Undefined in a check or a dry run. */
  readonly readFile?: (name: string) => string;
  /**
   * True if `${NAME}` must stay literal text, because the rule was stored by a release in which it was not a secret.
   */
  readonly keepsPlaceholders?: boolean | undefined;
  /** True for a new or changed rule that is about to be stored. */
  readonly isDraft?: boolean | undefined;
  readonly warn?: ((message: string) => void) | undefined;
  /** Limits the heap of the compiled rules. Stored rules have no limit. */
  readonly heap?: HeapShare | undefined;
  /** The servers that the rule may send requests to. Set only while a tenant's rule is validated before its commit. */
  readonly reach?: TenantReach | undefined;
}

/**
 * The servers that the operator allows a tenant to use. Requests to others are refused at run time anyway. This check
 * reports the mistake earlier, when the rule is applied.
 */
export interface TenantReach {
  allowsServer(url: string): boolean;
}

/** The context that all fields of one rule share. */
export interface FieldScope {
  readonly document: YamlDocument;
  readonly report: ReportError;
  readonly expressions: ExpressionCompiler;
  /** The topic patterns that the rule listens to (`from`), as they were written. Invalid ones are omitted. */
  readonly patterns: readonly string[];
  readonly fileSettings: RuleFileSettings;
  /** Accounts for the heap that the compiled rule will use. */
  readonly weight?: RuleWeight;
}

/** The location of a field. If `node` is undefined, the field is missing, and reading it reports that. */
interface FieldLocation {
  readonly node: ParsedNode | undefined;
  readonly offset: number;
  /** The name of the field in error messages. */
  readonly name: string;
  /**
   * True if a duration was written under its short name, such as `timeout` for `timeoutMs`, so that its value needs a
   * unit.
   */
  readonly needsUnit?: boolean;
}

/** A YAML map in a rule file, whose fields `S` declares. */
export type FileMap<S extends Shape> = FieldMap<S, FileField>;

/**
 * One field of a rule file: a YAML node with its position and the scope in which its expressions are compiled. Built-in
 * steps read it with `read` and a declaration, and custom steps with the methods of `RuleField`.
 *
 * A method that finds an invalid value reports the error through `scope.report` and returns a placeholder instead of
 * throwing, so that one pass finds all errors of a file. A missing field is a `FileField` without a node, which reports
 * the error when it is read. Instances are immutable: `with` and `withVariables` return a field in another scope.
 */
export class FileField implements RuleField {
  readonly scope: FieldScope;
  readonly #location: FieldLocation;

  constructor(scope: FieldScope, location: FieldLocation) {
    this.scope = scope;
    this.#location = location;
  }

  get node(): ParsedNode | undefined {
    return this.#location.node;
  }

  get name(): string {
    return this.#location.name;
  }

  get isMap(): boolean {
    return isMap(this.node);
  }

  /**
   * Returns the value of the field, or a placeholder after an error. `declared.form` gives the expected type: a `group`
   * is a map with fixed field names, and `either` offers a choice of several types.
   */
  read<F extends Field>(declared: F): Resolved<F>;
  read(declared: Field): unknown {
    const { form } = declared;
    const what = expectedOf(declared);
    if (isCompiled(form)) return form.compile(this, what);
    if (form.kind === 'text') return this.literal(what);
    if (form.kind === 'group') return this.open({ traits: declared.traits, form, shape: form.shape }).all();
    if (form.kind === 'list') return this.items(what).map((item) => item.read(form.item));
    if (form.kind !== 'either') return this.#readScalar(declared, what);
    // Of several allowed forms, choose a group if the YAML node is a map, and otherwise the first that is not a group.
    return this.read(
      form.choices.find((one) => (one.form.kind === 'group') === this.isMap) ?? form.choices[0] ?? declared,
    );
  }

  /**
   * Opens the field as a YAML map, and reports each key that is repeated or is not one of `names`. `group` declares the
   * fields of the map, and by default all of them are allowed.
   */
  open<S extends Shape>(group: Group<S>, names: readonly string[] = Object.keys(group.shape)): FileMap<S> {
    const { node, scope } = this;
    const shape: Shape = group.shape;
    // A duration such as `timeoutMs` can also be written as `timeout`, and errors show that short name. It is not
    // available if `names` already has it, as when a custom step is called `timeout`.
    const displayNames = names.map((name) => {
      const short =
        Object.hasOwn(shape, name) && shape[name] !== undefined ? findShortName(shape, name, shape[name]) : undefined;
      return short === undefined || findSpelling(short, names) !== undefined ? name : short;
    });
    const found = new Map<string, FileField>();
    if (!isMap(node)) this.refuse(expectedOf(group), describe(node, holdsSecret(group)));
    for (const { key, value } of isMap(node) ? node.items : []) {
      const writtenName = isScalar(key) ? String(key.value) : '';
      const spelling = findSpelling(writtenName, [...names, ...displayNames]);
      // `names` and `displayNames` are parallel lists, so the remainder is the index of the field in both. An unknown
      // name gives -1.
      const index = [...names, ...displayNames].indexOf(spelling ?? '') % names.length;
      const [name, displayName = ''] = [names[index], displayNames[index]];
      const position = scope.document.positionAt(key.range[0]);
      const mayBeSecret = name === undefined && value === null && holdsSecret(group);
      if (name === undefined) {
        scope.report(
          position,
          `one of ${displayNames.join(', ')}`,
          describeName(writtenName, displayNames, mayBeSecret),
        );
      } else if (found.has(name)) scope.report(position, `the field ${displayName} once`, `${writtenName} as well`);
      else if (value !== null) found.set(name, this.#child(value, displayName, spelling !== name));
    }
    // If the value is not a map, that error is enough, so missing fields are not reported.
    const missingFieldScope = isMap(node) ? scope : { ...scope, report: () => undefined };
    return new FieldMap(
      group.shape,
      (name) => found.get(name),
      (name) => new FileField(missingFieldScope, { ...this.#location, node: undefined, name }),
    );
  }

  /** Returns this field in a modified scope. */
  with(change: Partial<FieldScope>): FileField {
    return new FileField({ ...this.scope, ...change }, this.#location);
  }

  /**
   * Returns the field as a string with its source positions. A number or a word such as `true` is taken as it is
   * written, because an expression may look like that. `what`, here and in the other methods, describes the expected
   * value for the error message. `takesFile` allows the tag `!file`.
   */
  readSourceText(what: string, takesFile = false): SourceText | undefined {
    const { node, scope } = this;
    if (node?.tag === '!file' && !takesFile) {
      scope.report(positionOfTag(scope.document, node), '!file only for a table or a secret', 'the YAML tag !file');
      return undefined;
    }
    const text =
      isScalar(node) && node.value !== null ? (typeof node.value === 'string' ? node.value : node.source) : '';
    if (node !== undefined && text.trim() !== '') {
      return { text, place: (offset) => positionIn(scope.document, node, text, offset) };
    }
    this.refuse(what, describe(node));
    return undefined;
  }

  get templates(): TemplateCompiler {
    return new TemplateCompiler(this.scope.expressions, this.scope.report);
  }

  condition(what: string): RuleValue<boolean> {
    return this.#compile(what, (text) => this.scope.expressions.compileCondition(text)) ?? (() => false);
  }

  expression(what: string): RuleValue {
    return this.#compile(what, (text) => this.scope.expressions.compile(text)) ?? (() => undefined);
  }

  text(what: string, escape?: (text: string) => string): RuleValue<string> {
    return this.#compile(what, (text) => this.templates.compileText(text, escape)) ?? (() => '');
  }

  topic(what: string, options?: { readonly isPublished: boolean }): RuleValue<string> {
    const patterns = options?.isPublished === false ? [] : this.scope.patterns;
    return this.#compile(what, (text) => this.#compileTopic(text, patterns)) ?? (() => '');
  }

  value(): RuleValue {
    return this.node === undefined ? this.expression('a value') : this.#compileValue(0);
  }

  count(what: string): number {
    return this.read(count({ expected: what }));
  }

  duration(what: string): number {
    return this.read(duration({ expected: what, bare: 'refused' }));
  }

  literal(what: string): string {
    return this.readSourceText(what)?.text ?? '';
  }

  choice<Word extends string>(words: readonly [Word, ...Word[]]): Word {
    return this.read(choice(words, { expected: `one of ${words.join(', ')}` }));
  }

  entries(what: string, areSecret = false): readonly (readonly [string, FileField])[] {
    const { node } = this;
    if (!isMap(node)) this.refuse(what, describe(node, areSecret));
    return (isMap(node) ? node.items : []).map(({ key, value }) => {
      const name = isScalar(key) ? String(key.value) : '';
      return [name, new FileField(this.scope, { node: value ?? undefined, offset: (value ?? key).range[0], name })];
    });
  }

  items(what: string): readonly FileField[] {
    const { node } = this;
    if (node !== undefined && !isSeq(node)) return [this];
    const items = node?.items ?? [];
    if (items.length === 0) this.refuse(what, 'an empty list');
    return items.map((item) => this.#child(item));
  }

  withVariables(names: readonly string[]): FileField {
    const { expressions } = this.scope;
    const missing = names.filter((name) => !expressions.names.includes(name));
    return missing.length === 0 ? this : this.with({ expressions: expressions.withVariables(missing) });
  }

  isFreeName(name: string): boolean {
    if (this.node === undefined || !/^[A-Za-z]\w{0,62}$/.test(name) || name in Object.prototype) return false;
    return !reservedNames.test(name) && !this.scope.expressions.names.includes(name);
  }

  /**
   * Reserves heap for a new variable, which is a named step or an entry of `with`. `earlierCount` is the number of such
   * variables so far. If a limit is exceeded, this reports an error and returns false. Their number is limited only in
   * a new rule of a tenant, which is recognized by having `reach`.
   */
  reserveName(earlierCount: number): boolean {
    const { fileSettings, weight, expressions } = this.scope;
    if (fileSettings.reach === undefined || earlierCount < tenantNamesMax) {
      return weight?.add(bytesPerName * expressions.names.length) ?? true;
    }
    this.refuse(`at most ${tenantNamesMax} names; split the rule`, 'more');
    return false;
  }

  fields(what: string, names: readonly string[]): RuleFieldMap {
    return this.open(fields({}, { expected: what }), names);
  }

  /** Reports an error at this field, in the form "expected ..., found ...". */
  refuse(expected: string, found: string): void {
    if (this.node === undefined) this.scope.report(this.#position, `a field "${this.name}": ${expected}`, 'none');
    else this.scope.report(this.#position, expected, found);
  }

  get #position(): SourcePosition {
    return this.scope.document.positionAt(this.#location.offset);
  }

  #child(node: ParsedNode, name = '', needsUnit = false): FileField {
    return new FileField(this.scope, { node, offset: node.range[0], name, needsUnit });
  }

  #readScalar(declared: Field, expected: string): unknown {
    const { form } = declared;
    const { node, needsUnit = false } = this.#location;
    const what = form.kind === 'duration' && node !== undefined ? `${expected} (${describeTimes(form)})` : expected;
    if (this.readSourceText(what) !== undefined && isScalar(node)) {
      const errors: FieldError[] = [];
      const options = { from: 'file' } as const;
      const value = readValue(declared, {
        value: node.value,
        asWritten: node.source,
        path: [],
        options,
        errors,
        needsUnit,
      });
      if (errors.length === 0) return value;
      this.refuse(what, describe(node));
    }
    // The error has been reported. Return a placeholder of the right type.
    if (form.kind === 'choice') return form.words[0];
    return form.kind === 'boolean' ? false : form.kind === 'duration' ? placeholderMs : 1;
  }

  #compile<T>(what: string, compile: (text: SourceText) => T | undefined): T | undefined {
    const text = this.readSourceText(what);
    return text === undefined ? undefined : compile(text);
  }

  /**
   * Compiles a topic template. A constant topic that matches the rule's own `patterns` is an error, because it would
   * loop.
   */
  #compileTopic(sourceText: SourceText, patterns: FieldScope['patterns']): RuleValue<string> | undefined {
    const { text } = sourceText;
    const topic = this.templates.compileTopic(sourceText);
    if (topic === undefined || text.includes('{')) return topic;
    const segments = topicToSegments(text.startsWith('/') ? text : `/${text}`);
    if (patterns.some((pattern) => matchesPattern(pattern, segments))) {
      this.scope.report(sourceText.place(0), 'a topic that the rule does not listen to itself', text);
    }
    return topic;
  }

  #compileValue(depth: number): RuleValue {
    const { node } = this;
    if (depth > depthMax) {
      this.refuse(`nesting of at most ${depthMax}`, 'more');
      return () => undefined;
    }
    if (isMap(node)) return this.#compileMap(node.items, depth);
    if (isSeq(node)) {
      const items = node.items.map((item) => this.#child(item).#compileValue(depth + 1));
      return (message) => items.map((item) => item(message));
    }
    const value = isScalar(node) ? node.value : undefined;
    if (value === null || typeof value === 'number' || typeof value === 'boolean') return () => value;
    return this.expression('an expression, a number, true or false, a map or a list');
  }

  #compileMap(items: readonly { key: ParsedNode; value: ParsedNode | null }[], depth: number): RuleValue {
    const parts: { readonly name: string; readonly compute: RuleValue }[] = [];
    for (const { key, value } of items) {
      const name = isScalar(key) ? String(key.value) : '';
      // `<<` merges another map in YAML 1.1. YAML 1.2 has no merges, and would silently create a field of that name.
      if (name === '<<') this.#child(key).refuse('each field by itself; rules merge no maps', '<<');
      else if (value !== null) parts.push({ name, compute: this.#child(value).#compileValue(depth + 1) });
    }
    // Each result is a copy of a template that already has all fields. That is fast, and makes `__proto__` an ordinary
    // name.
    let resultTemplate: Record<string, unknown> | undefined;
    return (message) => {
      resultTemplate ??= Object.fromEntries(parts.map(({ name }) => [name, null]));
      const map = { ...resultTemplate };
      for (const { name, compute } of parts) map[name] = compute(message);
      return map;
    };
  }
}

/** The form of a field that contains expressions. It defines how the field is compiled. */
export interface Compiled {
  compile(field: FileField, what: string): unknown;
}

function isCompiled(form: object): form is Compiled {
  return 'compile' in form;
}

/**
 * Describes an unknown field name without revealing a secret. A typing mistake can make YAML parse a secret as a field
 * name: `{ password:abc }` has the field `password:abc`, and `{ password: abc,def }` has the field `def`.
 */
function describeName(writtenName: string, validNames: readonly string[], mayBeSecret: boolean): string {
  if (writtenName.includes(':')) return 'a colon without a space after it';
  const isHidden = mayBeSecret && findSimilarName(writtenName, validNames) === undefined;
  return isHidden
    ? 'an unknown name without a value; put a string with a comma in quotes'
    : suggestName(writtenName, validNames);
}

function describeTimes({ min, max }: { readonly min: number; readonly max: number }): string {
  const limit = max < Number.MAX_SAFE_INTEGER ? `, ${durationToText(max)} or less` : '';
  return `${min === 1 ? 'a number above 0' : `${durationToText(min)} or more,`} with ms, s, m, h or d${limit}`;
}

/** Maximum number of named steps, and of `with` entries, in a new rule of a tenant. */
const tenantNamesMax = 200;
/**
 * Heap that a new variable needs for each variable that is already in scope. It gets an expression compiler of its own
 * that holds all the earlier names, so the memory grows quadratically.
 */
const bytesPerName = 200;

/** Maximum nesting depth of a value. Hand-written values are never deeper. */
const depthMax = 16;

/** Placeholder for an invalid duration. Every field accepts it, so that it causes no follow-up errors. */
const placeholderMs = 60_000;

/** The keywords and type names of the expression language. */
const reservedNames =
  /^(as|break|const|continue|else|for|function|if|import|in|let|loop|package|namespace|return|var|void|while|prototype|true|false|null|null_type|bool|bytes|double|dyn|int|uint|list|map|string|type|optional|google|cel)$/;

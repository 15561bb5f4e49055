import { simplify } from '../../../src/config/similar-names.ts';
import { moveInYaml, type Path, setInYaml, valueAt } from '../../forms/yaml-edit.ts';
import { renameInYaml } from '../../forms/yaml-positions.ts';

/** Applies an edit to the latest YAML text, so that one event handler can make several edits in a row. */
export type ChangeText = (edit: (text: string) => string) => void;

/**
 * The top-level fields of a rule in processing order. A new field is inserted into the YAML according to this order.
 */
const ruleOrder =
  `kind name from at timeZone total each time late with where window aggregate having alarm every everyMs select
  to command call http notify stream bridge set steps parallel escalate retry onFailure`.split(/\s+/);

/**
 * Points to one field in the YAML text of a rule. The forms of the console's visual rule editor read and edit the rule
 * through cursors, so that the text is the only state. For example, `rule.field('alarm').field('for').set('5m')` edits
 * that one field.
 *
 * A cursor has the value that its field had at the last render. Methods such as `set` edit the text, and do not update
 * `value`: the next render creates new cursors.
 */
export class YamlCursor {
  readonly path: Path;
  readonly value: unknown;
  readonly #change: ChangeText;

  constructor(value: unknown, change: ChangeText, path: Path = []) {
    this.value = value;
    this.path = path;
    this.#change = change;
  }

  get isGiven(): boolean {
    return this.value !== undefined;
  }

  get isMap(): boolean {
    return typeof this.value === 'object' && this.value !== null && !Array.isArray(this.value);
  }

  /** Whether the value is a scalar or absent, and so fits a single-line input. */
  get isPlain(): boolean {
    return typeof this.value !== 'object' || this.value === null;
  }

  /** Whether the value is or contains a secret that the cluster has redacted. */
  get hasSecret(): boolean {
    return /"!hidden(?: secret)?"/.test(JSON.stringify(this.value ?? null));
  }

  /** The value formatted on one line, or an empty string if it is absent. */
  get text(): string {
    return valueToLine(this.value);
  }

  /** The keys of a map, or none for any other value. */
  get names(): string[] {
    return this.isMap ? Object.keys(this.value ?? {}) : [];
  }

  /** The items of a list. As in the rule language, a single value counts as a list of one item. */
  get items(): YamlCursor[] {
    if (Array.isArray(this.value)) return this.value.map((_, index) => this.entry(index));
    return (this.value ?? null) === null ? [] : [this];
  }

  /** Returns a field that the rule language defines, in any spelling that a node accepts. */
  field(name: string): YamlCursor {
    return this.entry(this.names.find((key) => toFieldName(key) === toFieldName(name)) ?? name);
  }

  /** Returns a list item, or a field with a user-chosen name, which must match exactly. */
  entry(name: string | number): YamlCursor {
    return new YamlCursor(valueAt(this.value, [name]), this.#change, [...this.path, name]);
  }

  /** Returns the field names that are not in `known`, ignoring differences in spelling. */
  namesExcept(known: readonly string[]): string[] {
    const knownNames = new Set(known.map(toFieldName));
    return this.names.filter((name) => !knownNames.has(toFieldName(name)));
  }

  /** Writes the value to the text. `undefined` removes the field. */
  set(value: unknown): void {
    const at = this.path.length === 1 ? ruleOrder.indexOf(String(this.path[0])) : -1;
    this.#change((text) => setInYaml(text, this.path, value, at < 0 ? [] : ruleOrder.slice(at + 1)));
  }

  append(item: unknown): void {
    if (Array.isArray(this.value)) this.entry(this.value.length).set(item);
    else this.set([...this.items.map(({ value }) => value), item]);
  }

  /** Removes a list item. Removing the last one also removes the list. */
  removeItem(index: number): void {
    (this.items.length > 1 ? this.entry(index) : this).set(undefined);
  }

  move(from: number, to: number): void {
    this.#change((text) => moveInYaml(text, this.path, from, to));
  }

  rename(from: string, to: string): void {
    this.#change((text) => renameInYaml(text, [...this.path, from], to));
  }
}

/** Formats a value on one line for display. */
export function valueToLine(value: unknown): string {
  if (value === undefined || value === null) return '';
  if (typeof value === 'string') return value;
  if (typeof value !== 'object') return JSON.stringify(value);
  if (Array.isArray(value)) return value.map(valueToLine).join(', ');
  const toPair = ([name, one]: [string, unknown]): string =>
    typeof one === 'object' && one !== null ? `${name}: { ${valueToLine(one)} }` : `${name}: ${valueToLine(one)}`;
  return Object.entries(value).map(toPair).join(', ');
}

/** Normalizes a field name, so that `on_failure` equals `onFailure`, and `timeoutMs` equals `timeout`. */
function toFieldName(name: string): string {
  return simplify(name).replace(/ms$/, '');
}

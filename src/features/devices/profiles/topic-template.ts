import { isOpenLevel, templateToFilter, templateToPattern } from '../../../cluster/access/topic-owners.js';
import { ClusterError } from '../../../base/errors.js';
import { describeGiven } from '../../../base/option-checks.js';
import type { DocumentField } from '../models/document-field.js';

/** An MQTT topic with names: `{device}` stands for one level, `{device...}` for one or more. */
export class TopicTemplate {
  readonly names: readonly string[];
  /** The narrowest MQTT filter that has all its topics. */
  readonly filter: string;
  readonly text: string;
  readonly #pattern: RegExp;

  constructor(field: DocumentField) {
    this.text = typeof field.value === 'string' ? field.value : '';
    const levels = this.text.split('/');
    if (this.text === '' || !levels.every((level) => /^(?:[^{}+#]*|[+#]|\{[a-z]\w*(?:\.{3})?\})$/i.test(level))) {
      throw field.expected("a topic in quotes whose names are whole levels, such as 'tele/{device}/STATE'");
    }
    this.names = levels.flatMap((level) => /^\{(\w+)/.exec(level)?.[1] ?? []);
    if (new Set(this.names).size < this.names.length) throw field.expected('each name once');
    // With two of them, a long topic would take quadratic time.
    if (levels.filter(isOpenLevel).length > 1) throw field.expected('at most one # or {name...}');
    this.filter = templateToFilter(this.text);
    this.#pattern = templateToPattern(this.text);
  }

  /** The values of the names, if the topic matches. */
  match(topic: string): Readonly<Record<string, string>> | undefined {
    const found = this.#pattern.exec(topic);
    return found === null ? undefined : (found.groups ?? {});
  }

  /** The values that an MQTT filter fixes, if it has some of these topics. */
  matchFilter(filter: string): Readonly<Record<string, string>> | undefined {
    const given = filter.split('/');
    const levels = this.text.split('/');
    // A wildcard takes the text of the template, so a name that it leaves open keeps its braces.
    const filled = given.flatMap((level, at) => {
      if (level === '#') return levels.slice(at);
      return level === '+' ? (levels[at] ?? '{}') : level;
    });
    const names = this.match(filled.join('/'));
    return names && Object.fromEntries(Object.entries(names).filter(([, value]) => !value.includes('{')));
  }

  /** The topic for these values. Throws for a value that would change the levels of the topic. */
  write(values: Readonly<Record<string, unknown>>): string {
    return this.text.replaceAll(/\{(\w+)(\.{3})?\}/g, (_all, name: string, open: string | undefined) => {
      const value = values[name];
      if (typeof value === 'string' && (open === undefined ? /^[^/+#\0]+$/ : /^[^+#\0]+$/).test(value)) return value;
      throw new ClusterError('protocol', `{${name}} of ${this.text} cannot be ${describeGiven(value)}`);
    });
  }
}

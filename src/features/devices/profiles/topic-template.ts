import { isMultiLevel, templateToFilter, templateToPattern } from '../../../cluster/access/topic-owners.ts';
import { ClusterError } from '../../../base/errors.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import type { DocumentCursor } from '../../../config/document-cursor.ts';

/** An MQTT topic with variables: `{device}` stands for one level, `{device...}` for one or more. */
export class TopicTemplate {
  readonly names: readonly string[];
  /** The narrowest MQTT filter that matches all topics of the template. */
  readonly filter: string;
  readonly text: string;
  readonly #pattern: RegExp;

  constructor(field: DocumentCursor) {
    this.text = typeof field.value === 'string' ? field.value : '';
    const levels = this.text.split('/');
    if (this.text === '' || !levels.every((level) => /^(?:[^{}+#]*|[+#]|\{[a-z]\w*(?:\.{3})?\})$/i.test(level))) {
      throw field.expected("a topic in quotes whose names are whole levels, such as 'tele/{device}/STATE'");
    }
    this.names = levels.flatMap((level) => /^\{(\w+)/.exec(level)?.[1] ?? []);
    if (new Set(this.names).size < this.names.length) throw field.expected('each name once');
    // With two multi-level wildcards, matching a long topic would take quadratic time.
    if (levels.filter(isMultiLevel).length > 1) throw field.expected('at most one # or {name...}');
    this.filter = templateToFilter(this.text);
    this.#pattern = templateToPattern(this.text);
  }

  /** Returns the values of the variables, if the topic matches. */
  match(topic: string): Readonly<Record<string, string>> | undefined {
    const found = this.#pattern.exec(topic);
    return found === null ? undefined : (found.groups ?? {});
  }

  /** Returns the variables that an MQTT filter fixes, if the filter matches some topics of the template. */
  matchFilter(filter: string): Readonly<Record<string, string>> | undefined {
    const filterLevels = filter.split('/');
    const levels = this.text.split('/');
    // A wildcard is replaced by the template's own level, so a variable that the filter leaves open keeps its braces.
    const filled = filterLevels.flatMap((level, at) => {
      if (level === '#') return levels.slice(at);
      return level === '+' ? (levels[at] ?? '{}') : level;
    });
    const names = this.match(filled.join('/'));
    return names && Object.fromEntries(Object.entries(names).filter(([, value]) => !value.includes('{')));
  }

  /** Fills in the variables. Throws for a value that would change the levels of the topic. */
  write(values: Readonly<Record<string, unknown>>): string {
    return this.text.replaceAll(/\{(\w+)(\.{3})?\}/g, (_all, name: string, ellipsis: string | undefined) => {
      const value = values[name];
      if (typeof value === 'string' && (ellipsis === undefined ? /^[^/+#\0]+$/ : /^[^+#\0]+$/).test(value)) {
        return value;
      }
      throw new ClusterError('protocol', `{${name}} of ${this.text} cannot be ${describeGiven(value)}`);
    });
  }
}

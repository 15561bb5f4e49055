import { BoundedMap } from '../../../../../base/collections/bounded-map.js';
import { type LinearPattern, toLinearPattern } from '../../../../../expression/patterns.js';
import { failure, type Run, toText } from './values.js';

/** One match: the whole text and each group, and where it begins. */
export interface Match {
  readonly groups: readonly string[];
  readonly start: number;
}

const patterns = new BoundedMap<string, LinearPattern>(256);

/** The matches of a regular expression. RE2 needs linear time for each, so the work is known before it begins. */
export function* matchesOf(run: Run, text: string, given: unknown, ignoresCase = false): Generator<Match> {
  const pattern = compile(run, `${ignoresCase ? '(?i)' : ''}${toText(given)}`);
  const matcher = pattern.matcher(text);
  for (let at = 0; ; at = matcher.end()) {
    run.pay(((text.length - at + 1) * pattern.programSize()) / 16);
    if (!matcher.find()) return;
    const groups = Array.from({ length: matcher.groupCount() + 1 }, (_, group) => matcher.group(group) ?? '');
    yield run.weigh({ groups, start: matcher.start() });
  }
}

function compile(run: Run, source: string): LinearPattern {
  const known = patterns.get(source);
  if (known !== undefined) return known;
  // A counted repetition is compiled into as many copies.
  const copies = [...source.matchAll(/[{,](\d+)/g)].reduce((most, [, count]) => most * Math.max(1, Number(count)), 1);
  if (source.length > 256) throw failure('a regular expression has more than 256 characters');
  // Where the case is ignored, RE2 goes through each character of a wide range or class.
  const wideClasses = source.match(/-(?:\\[^\W_dsw]|\\?[^\0-\x7f])|\\p/gi)?.length ?? 0;
  run.pay(500 + source.length * Math.min(copies, 1000) + wideClasses * (/\(\?[a-zU-]*i/.test(source) ? 7000 : 150));
  const pattern = toLinearPattern(source);
  if (typeof pattern === 'string') throw failure(`a regular expression cannot run: ${pattern}`);
  patterns.set(source, pattern);
  return pattern;
}

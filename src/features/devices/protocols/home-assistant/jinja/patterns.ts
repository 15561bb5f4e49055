/**
 * Regular expressions for the `regex_*` filters in the untrusted Jinja templates of Home Assistant devices. The cost of
 * compiling and matching is charged to `run`, the template's evaluation, which throws when its step budget is
 * exhausted.
 */
import { BoundedMap } from '../../../../../base/collections/bounded-map.ts';
import { type LinearPattern, toLinearPattern } from '../../../../../expression/patterns.ts';
import { failure, type Run, toText } from './values.ts';

/** One match of a regular expression. `groups[0]` is the whole match, and `start` is its offset. */
export interface Match {
  readonly groups: readonly string[];
  readonly start: number;
}

const patterns = new BoundedMap<string, LinearPattern>(256);

/** Yields the matches of a regular expression. RE2 finds each in linear time, so the cost can be charged in advance. */
export function* matchesOf(run: Run, text: string, source: unknown, ignoresCase = false): Generator<Match> {
  const pattern = compile(run, `${ignoresCase ? '(?i)' : ''}${toText(source)}`);
  const matcher = pattern.matcher(text);
  for (let at = 0; ; at = matcher.end()) {
    run.charge(((text.length - at + 1) * pattern.programSize()) / 16);
    if (!matcher.find()) return;
    const groups = Array.from({ length: matcher.groupCount() + 1 }, (_, group) => matcher.group(group) ?? '');
    yield run.chargeFor({ groups, start: matcher.start() });
  }
}

function compile(run: Run, source: string): LinearPattern {
  const cached = patterns.get(source);
  if (cached !== undefined) return cached;
  // RE2 expands a counted repetition into that many copies.
  const copies = [...source.matchAll(/[{,](\d+)/g)].reduce(
    (product, [, count]) => product * Math.max(1, Number(count)),
    1,
  );
  if (source.length > 256) throw failure('a regular expression has more than 256 characters');
  // When ignoring case, RE2 iterates over every character of a wide range or class.
  const wideClasses = source.match(/-(?:\\[^\W_dsw]|\\?[^\0-\x7f])|\\p/gi)?.length ?? 0;
  // The weights estimate the compile time in steps. Wide classes cost far more with the flag `i`.
  run.charge(500 + source.length * Math.min(copies, 1000) + wideClasses * (/\(\?[a-zU-]*i/.test(source) ? 7000 : 150));
  const pattern = toLinearPattern(source);
  if (typeof pattern === 'string') throw failure(`a regular expression cannot run: ${pattern}`);
  patterns.set(source, pattern);
  return pattern;
}

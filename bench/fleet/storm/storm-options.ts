/** The flags of `npm run bench -- fleet --storm`. */
import { parseArgs } from 'node:util';

const systemNames = ['scalebus', 'release', 'mosquitto', 'nats', 'nats-synced', 'rabbitmq', 'rabbitmq-quorum'] as const;
const phaseNames = ['connect', 'steady', 'kill', 'back', 'drain', 'blackout'] as const;

export type SystemName = (typeof systemNames)[number];
export type PhaseName = (typeof phaseNames)[number];

/** bench/METHOD.md explains them. */
export interface StormOptions {
  readonly count: number;
  readonly systems: readonly SystemName[];
  readonly phases: readonly PhaseName[];
  readonly limitMs: number;
  readonly spreadMs: number;
  readonly lingerMaxMs: number | undefined;
  readonly tls: boolean;
  readonly keep: string | undefined;
  readonly json: boolean;
  /** Whether the figures go to bench/results. */
  readonly isKept: boolean;
  /** The factor for the times in which the bench only watches. */
  readonly watchFactor: number;
}

const ownFlags = {
  storm: { type: 'boolean' },
  systems: { type: 'string', default: 'scalebus' },
  phases: { type: 'string', default: 'all' },
  limit: { type: 'string', default: '120' },
  spread: { type: 'string', default: '5' },
  linger: { type: 'string' },
  tls: { type: 'boolean', default: false },
  keep: { type: 'string' },
} as const;

/** Says whether a flag is there that the other parts of `fleet` do not have. */
export function hasStormFlag(words: readonly string[]): boolean {
  return Object.keys(ownFlags).some((name) => words.some((word) => word.split('=')[0] === `--${name}`));
}

/** Throws for a flag or a value that it does not know. */
export function parseStormOptions(words: readonly string[]): StormOptions {
  const off = { type: 'boolean', default: false } as const;
  const options = { ...ownFlags, json: off, smoke: off };
  const { values, positionals } = parseArgs({ args: [...words], options, allowPositionals: true });
  const [count = values.smoke ? '30' : '10000', surplus] = positionals;
  if (surplus !== undefined) throw new Error(`unexpected argument '${surplus}'; separate names with commas`);
  const phases = new Set(['connect', ...parseNames('--phases', values.phases, phaseNames)]);
  if (phases.has('back')) phases.add('kill');
  // Two of three servers would be down otherwise.
  if (phases.has('kill') && phases.has('drain')) phases.add('back');
  return {
    count: Math.ceil(parsePositive('the number of devices', count)),
    systems: parseNames('--systems', values.systems, systemNames),
    phases: phaseNames.filter((name) => phases.has(name)),
    limitMs: parsePositive('--limit', values.limit) * 1000,
    spreadMs: parsePositive('--spread', values.spread) * 1000,
    lingerMaxMs: values.linger === undefined ? undefined : parseLinger(values.linger),
    tls: values.tls,
    keep: values.keep,
    json: values.json,
    isKept: !values.smoke,
    watchFactor: values.smoke ? 0.1 : 1,
  };
}

function parseNames<Name extends string>(flag: string, text: string, known: readonly Name[]): readonly Name[] {
  if (text === 'all') return known;
  return text.split(',').map((word) => {
    const name = known.find((one) => one === word);
    if (name === undefined) throw new Error(`${flag} takes all, or some of ${known.join()}, but got '${word}'`);
    return name;
  });
}

function parseLinger(text: string): number {
  if (!/^\d+$/.test(text)) throw new Error(`--linger must be whole milliseconds, but got '${text}'`);
  return Number(text);
}

function parsePositive(what: string, text: string): number {
  const value = Number(text);
  if (!Number.isFinite(value) || value <= 0) throw new Error(`${what} must be a positive number, but got '${text}'`);
  return value;
}

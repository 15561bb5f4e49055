import { useEffect, useState } from 'preact/hooks';
import { address } from './addresses.ts';
import { follow, messageOf, useVisible } from './api.ts';
import { numberToText } from './format.ts';

/** An event as the console's server sends it. `id` is a counter local to this page. */
export interface LiveEvent {
  readonly id: number;
  readonly atMs: number;
  readonly topic: string;
  readonly value: unknown;
  readonly headers: Readonly<Record<string, string>>;
  readonly source: string;
}

interface Feed {
  /** The received events, newest first. */
  readonly events: readonly LiveEvent[];
  /** Number of events that the server has skipped. */
  readonly leftOut: number;
  /** Number of responses so far. The server does not repeat the events between two of them. */
  readonly responses: number;
  readonly state: 'connecting' | 'connected' | 'paused';
  readonly error?: string;
}

const eventsMax = 200;
const retryMs = 3000;
let lastId = 0;

/**
 * Streams the latest events that match the patterns. The events stay while the feed is paused, and a lost connection is
 * reopened.
 */
export function useLiveEvents(patterns: readonly string[], isEnabled: boolean, search = ''): Feed {
  const [feed, setFeed] = useState<Feed>({ events: [], leftOut: 0, responses: 0, state: 'connecting' });
  // Incremented to rerun the effect, which reconnects.
  const [attempt, setAttempt] = useState(0);
  const isOn = useVisible() && isEnabled;
  const path = address('live', { limit: eventsMax, search, topic: patterns });
  useEffect(() => {
    if (!isOn) return undefined;
    const abort = new AbortController();
    // Events are collected here and rendered four times per second, so that a busy topic does not cause a render per
    // event.
    const pendingEvents: LiveEvent[] = [];
    const timer = setInterval(() => {
      const added = pendingEvents.splice(0).toReversed();
      if (added.length > 0) setFeed((old) => ({ ...old, events: [...added, ...old.events].slice(0, eventsMax) }));
    }, 250);
    let openedAtMs = Infinity;
    const fail = (error: unknown): void => {
      if (abort.signal.aborted) return;
      // Proxies limit the duration of a response, so the end of one that has lasted is no failure.
      if (performance.now() - openedAtMs > retryMs) {
        open();
        return;
      }
      setFeed((old) => ({ ...old, state: 'connecting', error: messageOf(error) }));
      setTimeout(() => abort.signal.aborted || setAttempt(attempt + 1), retryMs);
    };
    const receive = (name: string, json: string): void => {
      if (name === 'open') {
        openedAtMs = performance.now();
        setFeed(({ events, leftOut, responses }) => ({
          events,
          leftOut,
          responses: responses + 1,
          state: 'connected',
        }));
      }
      if (name === 'event') pendingEvents.push({ ...JSON.parse(json), id: (lastId += 1) });
      if (name === 'left-out') setFeed((old) => ({ ...old, leftOut: old.leftOut + Number(JSON.parse(json).count) }));
    };
    const open = (): void => {
      openedAtMs = Infinity;
      follow(path, abort.signal, receive).then(() => fail('The node has ended the connection.'), fail);
    };
    open();
    return () => {
      abort.abort();
      clearInterval(timer);
      setFeed((old) => ({ ...old, state: 'connecting' }));
    };
  }, [path, isOn, attempt]);
  return isOn ? feed : { ...feed, state: 'paused' };
}

/** The sentences that say which events a feed has missed, each with a leading space. */
export function describeGaps({ leftOut, responses }: Feed): string {
  const tooFast = leftOut > 0 ? ` Left out because they came too fast: ${numberToText(leftOut)}.` : '';
  return responses > 1
    ? `${tooFast} Interruptions, during which events were not received: ${numberToText(responses - 1)}.`
    : tooFast;
}

/** Formats events as JSON lines, the input format of a rule's dry run. */
export function eventsToLines(events: readonly Omit<LiveEvent, 'id' | 'source'>[]): string {
  return events.map(({ atMs, topic, value, headers }) => JSON.stringify({ atMs, topic, value, headers })).join('\n');
}

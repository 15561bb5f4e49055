import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { Loaded } from '../data/api.ts';
import { numberToText, toVisible } from '../data/format.ts';

/**
 * Shows an untrusted string, truncated and isolated so that it cannot change the direction or size of the surrounding
 * content.
 */
export function Text({ of, max }: { of: string; max?: number }): VNode {
  return <bdi>{toVisible(of, max)}</bdi>;
}

/** Shows a topic, path or other identifier as code, optionally as a link. */
export function Code({ of, href }: { of: string; href?: string | undefined }): VNode {
  const code = (
    <code>
      <Text of={of} />
    </code>
  );
  return href === undefined ? code : <a href={href}>{code}</a>;
}

/** A name that links to its details. */
export function Link({ of, href }: { of: string; href: string }): VNode {
  return (
    <a href={href}>
      <Text of={of} />
    </a>
  );
}

/**
 * Shows any value as one line of JSON, which can be expanded if it is long. With `isText`, a string is shown without
 * quotes.
 */
export function Value({ of, isText = false, onOpen }: { of: unknown; isText?: boolean; onOpen?: () => void }): VNode {
  const [isOpen, setOpen] = useState(false);
  const write = (indent: number): string => (isText ? String(of) : JSON.stringify(of, undefined, indent));
  const line = of === undefined ? '' : write(0);
  if (line.length <= 60) return <Code of={line} />;
  // Summarize a device report by its properties, because it begins with fields that its topic already shows.
  const isReport = typeof of === 'object' && of !== null && 'device' in of && 'properties' in of;
  return (
    <details
      class="value"
      onToggle={({ currentTarget: { open } }) => {
        setOpen(open);
        if (open) onOpen?.();
      }}
    >
      <summary>
        <Code of={isReport ? `… ${JSON.stringify(of.properties)}` : line} />
      </summary>
      {isOpen && <pre>{toVisible(write(2), 20_000)}</pre>}
    </details>
  );
}

const tones: Readonly<Record<string, RegExp>> = {
  good: /^(ok|alive|online|connected|ready|done|yes|leader|active|running|up|available|out|created|sent)$/,
  warn: /^(suspect|suspended|removing|silent|maybe|paused|starting|connecting|recovering|backup|slow|minor|warning|retried|changed|unreadable)$/,
  bad: /^(failed|failing|not ready|no answer|missing|down|away|lost|unreachable|critical|major|unauthorized|refused|deleted|disabled|stopped)$/,
};

/** Shows a state as a coloured word. The colour adds no information beyond the word. */
export function Badge({ of }: { of: string }): VNode {
  return <span class={`badge ${Object.keys(tones).find((tone) => tones[tone]?.test(of)) ?? ''}`}>{of}</span>;
}

/** Shows a count that should be 0, highlighted if it is not. */
export function Losses({ of }: { of: number | undefined }): VNode {
  return <span class={(of ?? 0) > 0 ? 'losses' : 'muted'}>{numberToText(of)}</span>;
}

/** A bar that shows a value relative to the largest in its column. */
export function Bar({ share, text }: { share: number; text: string }): VNode {
  return (
    <span class="bar">
      <i>
        <i style={{ width: `${Math.min(100, 100 * share || 0)}%` }} />
      </i>
      <span>{text}</span>
    </span>
  );
}

/** A titled section of a view. */
export function Card({
  title,
  note,
  tools,
  children,
}: {
  title: string;
  note?: string | undefined;
  tools?: ComponentChildren;
  children: ComponentChildren;
}): VNode {
  return (
    <section class="card">
      <header>
        <div>
          <h2 tabIndex={-1}>
            <Text of={title} />
          </h2>
          {note !== undefined && <p>{note}</p>}
        </div>
        <div class="row">{tools}</div>
      </header>
      {children}
    </section>
  );
}

/** One headline figure. With `href`, its card links to the details. */
export type FigureCard = readonly [name: string, value: ComponentChildren, note?: string, href?: string];

/** A row of headline figures. */
export function Figures({ of }: { of: readonly (FigureCard | false)[] }): VNode {
  return (
    <dl class="figures">
      {of
        .filter((one) => one !== false)
        .map(([name, value, note, href]) => (
          <div key={name} class="card">
            <dt>{href === undefined ? name : <a href={href}>{name}</a>}</dt>
            <dd>
              {typeof value === 'number' ? numberToText(value) : (value ?? '–')}
              {note !== undefined && (
                <small>
                  <Text of={note} />
                </small>
              )}
            </dd>
          </div>
        ))}
    </dl>
  );
}

/** A message that screen readers announce. */
export function Notice({
  text,
  tone = 'bad',
}: {
  text: string | undefined;
  tone?: 'bad' | 'warn' | 'good' | 'info';
}): VNode | null {
  if (text === undefined || text === '') return null;
  return (
    <p class={`notice ${tone}`} role={tone === 'bad' ? 'alert' : 'status'}>
      <Text of={text} max={3000} />
    </p>
  );
}

/** Warns that a list lacks the rows of these nodes, because they did not respond. */
export function Missing({ nodes }: { nodes: readonly string[] }): VNode {
  return (
    <Notice
      tone="warn"
      text={nodes.length === 0 ? '' : `No response from ${nodes.join(', ')}. The list may be incomplete.`}
    />
  );
}

/** Renders loaded data, its error, or a loading indicator. */
export function Show<T>({
  of: { data, error },
  children,
}: {
  of: Loaded<T>;
  children: (data: T) => ComponentChildren;
}): VNode {
  return (
    <>
      <Notice text={error === undefined || data === undefined ? error : `${error}\nThis is the last known state.`} />
      {data === undefined
        ? error === undefined && (
            <p class="empty" aria-busy="true">
              Loading…
            </p>
          )
        : children(data)}
    </>
  );
}

/** An empty state, which says why the page is empty and what to do. Pass `action` only if the session may use it. */
export function NextStep({
  text,
  action,
  command,
}: {
  text: string;
  action?: { readonly label: string; readonly href: string } | undefined;
  /** A complete command line to suggest. */
  command?: string | undefined;
}): VNode {
  return (
    <div class="next-step">
      <p>{text}</p>
      {action !== undefined && (
        <a class="button primary" href={action.href}>
          {action.label}
        </a>
      )}
      {command !== undefined && <code>{command}</code>}
    </div>
  );
}

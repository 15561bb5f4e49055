import type { VNode } from 'preact';
import type { Problem } from '../data/list-problems.ts';
import { linkTo, viewName } from '../data/routing.ts';
import { Text } from './basics.tsx';

const problemsMax = 8;

/** Lists problems, each with a link to the view that shows its details. */
export function Problems({ of }: { of: readonly Problem[] }): VNode | null {
  if (of.length === 0) return null;
  return (
    <ul class="problems" aria-label="Problems">
      {of.slice(0, problemsMax).map(({ tone, text, view }) => (
        <li key={text} class={`notice ${tone}`}>
          <Text of={text} max={600} />{' '}
          {view !== undefined && view !== viewName() && <a href={linkTo(view)}>Show {view}</a>}
        </li>
      ))}
      {of.length > problemsMax && <li class="muted">And {of.length - problemsMax} more.</li>}
    </ul>
  );
}

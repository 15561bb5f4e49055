import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { ProductModel } from '../../../src/features/devices/api/product.js';
import type { Path } from '../../forms/yaml-edit.js';
import type { Offers, Phase } from './sources.js';
import type { YamlCursor } from './yaml-cursor.js';
import type { Tally } from './step-counts.js';

/** A validation error from a node, with the path of the field that it refers to. */
export interface PlacedError {
  readonly path: Path;
  readonly text: string;
}

/** State that all cards of the composer share. */
export interface ComposerState {
  readonly rule: YamlCursor;
  /** The parsed running version of the rule, and its live counts. */
  readonly running: { readonly value: unknown; readonly tally: Tally } | undefined;
  readonly products: readonly ProductModel[];
  readonly streams: readonly string[];
  readonly bridges: readonly string[];
  readonly receivers: readonly string[];
  /** Values that expressions can read in each phase, for use as suggestions. */
  readonly offers: Readonly<Record<Phase, Offers>>;
  readonly faults: readonly PlacedError[];
  /** Id of the card whose form is open. */
  readonly open: string;
  readonly setOpen: (id: string) => void;
  /**
   * Announces a change to screen readers. After the next render, focuses the element whose `data-focus` equals `focus`.
   */
  readonly announce: (text: string, focus: string) => void;
}

export const ComposerContext = createContext<ComposerState | undefined>(undefined);

/** Returns the composer's state. Throws if it is called outside of the composer. */
export function useComposer(): ComposerState {
  const composer = useContext(ComposerContext);
  if (composer === undefined) throw new Error('A step of a rule is drawn outside of the composer.');
  return composer;
}

/**
 * The shared state of the composer, the console's visual rule editor. The composer shows each part of a rule's YAML
 * text as a card, which opens into a form.
 */
import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import type { Path } from '../../forms/yaml-edit.ts';
import type { Suggestions, Phase } from './sources.ts';
import type { YamlCursor } from './yaml-cursor.ts';
import type { Tally } from './step-counts.ts';

/** A validation error from a node, with the path of the field that it refers to. */
export interface FieldPathError {
  readonly path: Path;
  readonly text: string;
}

/** State that all cards of the composer share. */
export interface ComposerState {
  /** Cursor at the root of the rule's YAML, through which the cards read and edit it. */
  readonly rule: YamlCursor;
  /** The parsed running version of the rule, and its live counts. */
  readonly running: { readonly value: unknown; readonly tally: Tally } | undefined;
  readonly products: readonly ProductModel[];
  readonly streams: readonly string[];
  readonly bridges: readonly string[];
  readonly receivers: readonly string[];
  /**
   * The values that expressions can read, for use as suggestions. They depend on the expression's position in the rule
   * (its phase): on the incoming event, after the window, or in an action.
   */
  readonly suggestions: Readonly<Record<Phase, Suggestions>>;
  readonly errors: readonly FieldPathError[];
  /** Id of the card whose form is open, or empty if none is. */
  readonly openCardId: string;
  readonly setOpenCardId: (id: string) => void;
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

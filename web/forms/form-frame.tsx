import { type ComponentChildren, createContext, type VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { Text } from '../ui/basics.js';
import type { FormSchema } from './form-schema.js';
import type { Path } from './yaml-edit.js';

/** What all inputs of a form share. */
export interface FormTools {
  /** Words to offer for the text at a path. */
  readonly suggest?: ((path: Path) => readonly string[]) | undefined;
  /** What is wrong with the value at a path. */
  readonly findFault?: ((path: Path) => string | undefined) | undefined;
  /** Gives an entry of a map another name. Without it, the whole map is written again. */
  readonly onRename?: ((path: Path, name: string) => void) | undefined;
  /** Names the fields that the schema does not have, and offers to remove them. */
  readonly showsUnknown?: boolean;
}

/** The tools of the form around an input. */
export const formTools = createContext<FormTools>({});

/** One value of a form. */
export interface Slot {
  readonly schema: FormSchema;
  readonly value: unknown;
  /** From the top of the form. */
  readonly path: Path;
  readonly label: string;
  readonly isRequired?: boolean;
  /** It is an item of a list or map, which shows the label and the help. */
  readonly isBare?: boolean;
  /** Stands beside the label. */
  readonly tools?: ComponentChildren;
  /** Sets the value, or with a path a part of it. `undefined` removes. */
  readonly change: (below: Path, value: unknown) => void;
}

/** The description of a field, with `code` as in Markdown. */
export function Help({ id, text = '' }: { id?: string; text: string | undefined }): VNode | null {
  if (text === '') return null;
  return (
    <small id={id} class="help">
      {text.split('`').map((part, index) => (index % 2 === 0 ? part : <code key={index}>{part}</code>))}
    </small>
  );
}

/** What the node has said about the value at a path. */
export function Fault({ id, path }: { id?: string; path: Path }): VNode | null {
  const text = useContext(formTools).findFault?.(path);
  if (text === undefined) return null;
  return (
    <small id={id} class="fault">
      <Text of={text} max={400} />
    </small>
  );
}

/** A list or a map with its name and its help. With `hasNoFault`, its first item shows what is wrong. */
export function Section(props: { slot: Slot; hasNoFault?: boolean; children: ComponentChildren }): VNode {
  const { slot, hasNoFault = false, children } = props;
  const { label, schema, path, tools, isBare } = slot;
  return (
    <div class="form-section" role="group" aria-label={label}>
      <div class="form-label">
        {isBare !== true && <b>{label}</b>}
        {tools}
      </div>
      {isBare !== true && <Help text={schema.description} />}
      {children}
      {!hasNoFault && <Fault path={path} />}
    </div>
  );
}

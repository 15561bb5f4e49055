/**
 * The types and components that all inputs of `SchemaForm`, the form that is generated from a JSON Schema, have in
 * common. A path is the list of keys and indexes that leads to a value in the edited document.
 */
import { type ComponentChildren, createContext, type VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { Text } from '../ui/basics.tsx';
import type { FormSchema } from './form-schema.ts';
import type { Path } from './yaml-edit.ts';

/** Callbacks and options that all inputs of a form share. */
export interface FormTools {
  /** Returns suggestions for the text input at a path. */
  readonly suggest?: ((path: Path) => readonly string[]) | undefined;
  /** Returns the validation error of the value at a path. */
  readonly findError?: ((path: Path) => string | undefined) | undefined;
  /** Renames an entry of a map. If undefined, the whole map is rewritten instead. */
  readonly onRename?: ((path: Path, name: string) => void) | undefined;
  /** If true, the form lists the fields that are not in the schema, and offers to remove them. */
  readonly showsUnknown?: boolean;
}

/** Provides the `FormTools` of the enclosing form to an input. */
export const formTools = createContext<FormTools>({});

/** One value of a form, with everything that its input needs. */
export interface FormField {
  readonly schema: FormSchema;
  readonly value: unknown;
  /** Path of the value from the root of the form. */
  readonly path: Path;
  readonly label: string;
  readonly isRequired?: boolean;
  /** True for an item of a list or map. The container then shows the label and the help. */
  readonly isContainerItem?: boolean;
  /** Controls to show beside the label. */
  readonly labelControls?: ComponentChildren;
  /** Sets the value, or the part of it at `subPath`. `undefined` removes it. */
  readonly change: (subPath: Path, value: unknown) => void;
}

/** Shows the description of a field, rendering backticks as code, as in Markdown. */
export function Help({ id, text = '' }: { id?: string; text: string | undefined }): VNode | null {
  if (text === '') return null;
  return (
    <small id={id} class="help">
      {text.split('`').map((part, index) => (index % 2 === 0 ? part : <code key={index}>{part}</code>))}
    </small>
  );
}

/** Shows the error that the node has reported for the value at a path. */
export function FieldError({ id, path }: { id?: string; path: Path }): VNode | null {
  const text = useContext(formTools).findError?.(path);
  if (text === undefined) return null;
  return (
    <small id={id} class="fault">
      <Text of={text} max={400} />
    </small>
  );
}

/**
 * Shows a list or a map with its label, help and validation error. `hidesError` omits the error. It is set for a
 * non-empty list, because its first item shows the same error.
 */
export function Section(props: { slot: FormField; hidesError?: boolean; children: ComponentChildren }): VNode {
  const { slot, hidesError: hasNoFault = false, children } = props;
  const { label, schema, path, labelControls: tools, isContainerItem: isBare } = slot;
  return (
    <div class="form-section" role="group" aria-label={label}>
      <div class="form-label">
        {isBare !== true && <b>{label}</b>}
        {tools}
      </div>
      {isBare !== true && <Help text={schema.description} />}
      {children}
      {!hasNoFault && <FieldError path={path} />}
    </div>
  );
}

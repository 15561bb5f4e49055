import { autocompletion, type CompletionContext, type CompletionResult } from '@codemirror/autocomplete';
import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { yaml } from '@codemirror/lang-yaml';
import { HighlightStyle, syntaxHighlighting } from '@codemirror/language';
import { type Diagnostic, lintGutter, lintKeymap, setDiagnostics } from '@codemirror/lint';
import { Annotation, Compartment, EditorState, type Extension, type Text } from '@codemirror/state';
import { EditorView, highlightSpecialChars, keymap, lineNumbers } from '@codemirror/view';
import { tags } from '@lezer/highlight';
import type { VNode } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import type { FormSchema } from './form-schema.ts';
import { completeYaml } from './yaml-completion.ts';

/** An error at a position in the text. Lines and columns start at 1. */
export interface TextError {
  readonly line: number;
  readonly column?: number;
  readonly message: string;
}

export interface EditorProps {
  readonly label: string;
  readonly text: string;
  /** Called with the new text on each edit. If undefined, the editor is read-only. */
  readonly onInput?: ((text: string) => void) | undefined;
  /** Numbers of the lines to mark as invalid. */
  readonly wrongLines?: readonly number[];
  /** Like `wrongLines`, but with a position and a message for each error. */
  readonly faults?: readonly TextError[];
  /** If set, the editor autocompletes field names and values from this schema. */
  readonly schema?: FormSchema | undefined;
}

const colours = HighlightStyle.define([
  { tag: tags.definition(tags.propertyName), color: 'var(--accent)' },
  { tag: tags.string, color: 'var(--good)' },
  { tag: [tags.typeName, tags.labelName], color: 'var(--warn)' },
  { tag: tags.comment, color: 'var(--muted)' },
]);

const theme = EditorView.theme({
  '&': { maxHeight: 'min(44rem, 80vh)', color: 'var(--text)', backgroundColor: 'var(--soft)' },
  '&.cm-focused': { outline: '2px solid var(--accent)', outlineOffset: '-2px' },
  '.cm-scroller': { font: '0.78rem/1.25rem var(--mono)' },
  '.cm-content': { minHeight: '18rem', paddingBlock: '12px', caretColor: 'var(--text)' },
  '.cm-gutters': { border: '0', color: 'var(--muted)', backgroundColor: 'transparent' },
  '.cm-specialChar': { color: 'var(--bad)' },
  '.cm-tooltip, .cm-panels': { border: '1px solid var(--edge)', color: 'var(--text)', backgroundColor: 'var(--card)' },
  '.cm-tooltip-autocomplete ul li[aria-selected]': { color: 'var(--accent)', background: 'var(--accent-soft)' },
  '.cm-tooltip-lint': { maxWidth: '32rem' },
});

/** Marks a change that came from the props, so that it is not reported back through `onInput`. */
const externalChange = Annotation.define<true>();
/** Holds the read-only state and the label, so that they can change without recreating the editor. */
const accessibilityCompartment = new Compartment();

function createAccessibilityExtension({ label, onInput }: EditorProps): Extension {
  return [
    EditorState.readOnly.of(onInput === undefined),
    EditorView.contentAttributes.of({ 'aria-label': label, tabindex: '0' }),
  ];
}

function complete(
  { schema, onInput }: EditorProps,
  { state, pos, explicit }: CompletionContext,
): CompletionResult | null {
  const completion = schema && onInput && completeYaml(schema, state.sliceDoc(0, pos));
  // Unless the user requests completions (`explicit`), they only appear once a word has been started.
  if (completion === undefined || (completion.typedLength === 0 && !explicit)) return null;
  return { from: pos - completion.typedLength, options: completion.options };
}

/**
 * Handles typing over a selection. The browser would preserve the colour of the replaced text with an inline style,
 * which the page's Content Security Policy forbids.
 */
function replaceSelection({ inputType, data }: InputEvent, view: EditorView): boolean {
  if (inputType !== 'insertText' || data === null || view.state.readOnly) return false;
  // The browser fires `selectionchange` asynchronously, so the editor may not know the selection yet.
  document.dispatchEvent(new Event('selectionchange'));
  if (view.state.selection.main.empty) return false;
  view.dispatch(view.state.replaceSelection(data), { userEvent: 'input.type', scrollIntoView: true });
  return true;
}

function createView(root: ShadowRoot, latestProps: () => EditorProps): EditorView {
  return new EditorView({
    root,
    parent: root,
    doc: latestProps().text,
    extensions: [
      accessibilityCompartment.of(createAccessibilityExtension(latestProps())),
      [lineNumbers(), lintGutter(), highlightSpecialChars(), history(), yaml(), syntaxHighlighting(colours), theme],
      EditorView.lineWrapping,
      EditorView.domEventHandlers({ beforeinput: replaceSelection }),
      autocompletion({ override: [(context) => complete(latestProps(), context)], icons: false }),
      keymap.of([...defaultKeymap, ...historyKeymap, ...lintKeymap]),
      EditorView.updateListener.of(({ docChanged, state, transactions }) => {
        const isUserEdit = transactions.every((one) => one.annotation(externalChange) === undefined);
        if (docChanged && isUserEdit) latestProps().onInput?.(state.doc.toString());
      }),
    ],
  });
}

/** Sets the editor's text. Replaces only the part that differs, to preserve the cursor and the scroll position. */
function showText(view: EditorView, newText: string): void {
  const [old, text] = [view.state.doc.toString(), newText.replaceAll('\r\n', '\n')];
  if (old === text) return;
  const shorter = Math.min(old.length, text.length);
  let [from, suffixLength] = [0, 0];
  while (from < shorter && old[from] === text[from]) from += 1;
  while (from + suffixLength < shorter && old.at(-1 - suffixLength) === text.at(-1 - suffixLength)) suffixLength += 1;
  const changes = { from, to: old.length - suffixLength, insert: text.slice(from, text.length - suffixLength) };
  view.dispatch({ changes, annotations: externalChange.of(true) });
}

function lineAt(doc: Text, line: number): { readonly from: number; readonly to: number } {
  return doc.line(Math.max(1, Math.min(line, doc.lines)));
}

function toDiagnostic(doc: Text, { line, column = 1, message }: TextError): Diagnostic {
  const { from, to } = lineAt(doc, line);
  return { from: Math.min(from + column - 1, to), to, severity: 'error', message };
}

/**
 * A YAML editor based on CodeMirror. It runs in a shadow root, where it needs no inline styles, which the page's
 * Content Security Policy forbids.
 */
export function CodeEditor(props: EditorProps): VNode {
  const { label, text, onInput, wrongLines = [], faults = [] } = props;
  const host = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView | undefined>(undefined);
  const latestProps = useRef(props);
  latestProps.current = props;
  useLayoutEffect(() => {
    if (host.current === null) return undefined;
    const editorView = createView(host.current.attachShadow({ mode: 'open' }), () => latestProps.current);
    view.current = editorView;
    // Other components dispatch this event on the editor's element, with a line number as its `detail`.
    host.current.addEventListener('go-to-line', (event) => {
      const { to } = lineAt(editorView.state.doc, event instanceof CustomEvent ? Number(event.detail) : 1);
      editorView.dispatch({ selection: { anchor: to }, scrollIntoView: true });
      editorView.focus();
    });
    return () => editorView.destroy();
  }, []);
  useLayoutEffect(() => view.current && showText(view.current, text), [text]);
  useLayoutEffect(
    () =>
      view.current?.dispatch({ effects: accessibilityCompartment.reconfigure(createAccessibilityExtension(props)) }),
    [label, onInput === undefined],
  );
  const linesWithoutMessage = wrongLines.filter((line) => !faults.some((error) => error.line === line));
  const errors = [...faults, ...linesWithoutMessage.map((line) => ({ line, message: 'This line has a mistake.' }))];
  useLayoutEffect(() => {
    const { current } = view;
    const toDiagnostics = (error: TextError): Diagnostic[] => (current ? [toDiagnostic(current.state.doc, error)] : []);
    current?.dispatch(setDiagnostics(current.state, errors.flatMap(toDiagnostics)));
  }, [JSON.stringify(errors)]);
  return <div id="editor" class="editor" ref={host} />;
}

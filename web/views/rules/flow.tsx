import type { VNode } from 'preact';
import type { FlowBox, RuleFlow } from '../../../src/features/rules/rule-view.ts';
import { Code, Text } from '../../ui/basics.tsx';

/**
 * Draws a rule as boxes and arrows, for console users who may view the rule but not edit it. `stages` are the source of
 * the events and the processing that follows, such as a condition or a window. The `actions` come after them and run in
 * parallel. The markup is nested lists, so that a screen reader follows the same flow.
 */
export function Flow({ flow: { stages, actions, onFailure } }: { flow: RuleFlow }): VNode {
  return (
    <div class="flow" tabIndex={0} role="group" aria-label="Drawing of the rule">
      <ol aria-label="Flow">
        {stages.map((box) => (
          <Box key={box.id} box={box} tone={box.kind === 'from' ? 'info' : 'warn'} />
        ))}
        {actions.length > 0 && (
          <li>
            <Boxes boxes={actions} isParallel />
          </li>
        )}
      </ol>
      <Branch title="On failure" boxes={onFailure} />
    </div>
  );
}

function Boxes({ boxes, isParallel = false }: { boxes: readonly FlowBox[]; isParallel?: boolean }): VNode {
  const items = boxes.map((box) => <Box key={box.id} box={box} tone="good" />);
  return isParallel ? <ul aria-label="Side by side">{items}</ul> : <ol>{items}</ol>;
}

function Box({ box, tone }: { box: FlowBox; tone: string }): VNode {
  const isParallel = box.kind === 'parallel';
  return (
    <li>
      <div class={`box ${tone}`}>
        <b>
          <Text of={box.name === undefined ? box.kind : `${box.kind}: ${box.name}`} />
        </b>
        {box.steps === undefined && <Code of={box.text} />}
        {(['after', 'if', 'forEach', 'retry'] as const).map(
          (name) =>
            box[name] !== undefined && (
              <small key={name}>
                {name} <Code of={box[name]} />
              </small>
            ),
        )}
      </div>
      {box.steps !== undefined && (
        <div class="branch">
          <Boxes boxes={box.steps} isParallel={isParallel} />
        </div>
      )}
      <Branch title="Else" boxes={box.else} />
      <Branch title="On failure" boxes={box.onFailure} />
    </li>
  );
}

function Branch({ title, boxes = [] }: { title: string; boxes: readonly FlowBox[] | undefined }): VNode | null {
  return boxes.length === 0 ? null : (
    <div class="branch">
      {title}
      <Boxes boxes={boxes} />
    </div>
  );
}

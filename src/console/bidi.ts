/**
 * Escapes bidirectional controls in all rendered text. Isolating elements is not enough: U+2069 ends an isolate early,
 * and the messages of a node have names from users in the middle of a sentence.
 */
import { type ComponentChildren, options } from 'preact';
import { escapeBidi } from './format.ts';

export function escapeBidiEverywhere(): void {
  const next = options.vnode;
  options.vnode = (vnode) => {
    const { type, props } = vnode;
    // Preact also calls this hook for text nodes, which have no type and whose text has been escaped as a child.
    if (type !== null && props.children !== undefined) props.children = escaped(props.children);
    next?.(vnode);
  };
}

function escaped(children: ComponentChildren): ComponentChildren {
  if (typeof children === 'string') return escapeBidi(children);
  return Array.isArray(children) ? children.map(escaped) : children;
}

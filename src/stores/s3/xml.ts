/** Reads the XML documents of S3's responses. */
import { parseXml, XmlElement, XmlError } from '@rgrove/parse-xml';

export type Element = XmlElement;

/** Returns the root element, or undefined if the body is not a whole XML document. */
export function rootOf(body: Buffer): Element | undefined {
  try {
    // A slow request is kept alive with spaces, which some stores send before the declaration.
    return parseXml(body.toString().trimStart()).root ?? undefined;
  } catch (error) {
    if (error instanceof XmlError) return undefined;
    throw error;
  }
}

export function childrenOf(parent: Element | undefined, name: string): readonly Element[] {
  return parent?.children.filter((child): child is Element => child instanceof XmlElement && child.name === name) ?? [];
}

/** Returns the text of the first child with this name, or an empty string. */
export function textOf(parent: Element | undefined, name: string): string {
  return childrenOf(parent, name)[0]?.text ?? '';
}

export function escaped(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
}

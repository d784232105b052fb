/**
 * @peculiar/x509 creates its own classes with tsyringe, which requires these two functions of the `reflect-metadata`
 * polyfill. They return the types of constructor arguments, and none of these classes has any.
 */
const withoutMetadata = { getMetadata: (): undefined => undefined, getOwnMetadata: (): undefined => undefined };
if (!('getMetadata' in Reflect)) Object.assign(Reflect, withoutMetadata);

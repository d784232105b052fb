/** The version of this software, as package.json has it; a test compares the two. */
export const VERSION = '0.13.0';

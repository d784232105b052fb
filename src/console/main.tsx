/** The entry point of the console, a single-page application on top of the browser client. */
import { render } from 'preact';
import { App } from './app.tsx';
import { escapeBidiEverywhere } from './bidi.ts';
import { begin } from './session.ts';

escapeBidiEverywhere();
void begin();
render(<App />, document.body);

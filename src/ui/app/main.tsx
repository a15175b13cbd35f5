import { render } from "preact";
import "./styles/tokens.css";
import "./styles/base.css";
import "./styles/components.css";
import "./styles/overlays.css";
import "./styles/layout.css";
import "./styles/pages.css";
import { App } from "./layout/app";
import { startRouter } from "./state/router";
import { startSession } from "./state/session";
import { startStream } from "./state/stream";

startRouter();
startSession();
startStream();
render(<App />, document.getElementById("app") ?? document.body);

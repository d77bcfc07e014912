// Requests to this server.  All are JSON in the body of a POST, which pages of other sites cannot
// send.  The password lives in this module's memory alone, and ends with the page.

let login = null;
let page = null;
/** The token that etcd has issued for this login. */
let token = null;

export const user = () => (login ? login[0] : null);
export const logIn = (name, password) => ([login, token] = [[name, password], null]);
export const logOut = () => ([login, token] = [null, null]);

class Refusal extends Error {
  constructor(status, answer) {
    super(answer.error);
    this.status = status;
    this.answer = answer;
  }
}

const send = (name, question, signal) =>
  fetch(`console/api/${name}`, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ page, login, token, ...question }),
    signal,
  });

async function refusal(answer) {
  const text = await answer.text();
  try {
    return new Refusal(answer.status, JSON.parse(text));
  } catch {
    return new Refusal(answer.status, { error: text || `HTTP status ${answer.status}` });
  }
}

async function answerTo(name, question) {
  let answer;
  try {
    answer = await send(name, question);
  } catch {
    throw new Refusal(0, { error: "This server does not answer. The page tries again by itself." });
  }
  if (!answer.ok) throw await refusal(answer);
  return answer.json();
}

/** The answer, or a Refusal.  If another user has logged in or out meanwhile, it is a Refusal: what
 *  the last user could read must not appear again. */
export async function ask(name, question = {}) {
  const asker = login;
  const check = () => {
    if (asker !== login) throw new Refusal(0, { error: "The user has changed." });
  };
  const answer = await answerTo(name, question).finally(check);
  token = answer.token ?? token;
  return answer;
}

/** Whether an ACL or etcd knows this user with this password.  If the server cannot tell, it may. */
export async function isKnown(name, password) {
  const given = { login: [name, password], token: null };
  const { known } = await answerTo("login", given).catch((why) => ({ known: why.status !== 403 }));
  return known || answerTo("etcd/login", given).then(() => true, () => false);
}

const SILENCE_MS = 10_000;

/** What the server tells this page, one message after the other, until the connection ends. */
export async function* listen(question, ended) {
  const stop = new AbortController();
  ended.addEventListener("abort", () => stop.abort());
  let alarm = setTimeout(() => stop.abort(), SILENCE_MS);
  try {
    const answer = await send("stream", question, stop.signal);
    if (!answer.ok) throw await refusal(answer);
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ""; ; ) {
      const { done, value } = await reader.read();
      if (done) return;
      clearTimeout(alarm);
      alarm = setTimeout(() => stop.abort(), SILENCE_MS);
      const events = (rest + value).split("\n\n");
      rest = events.pop();
      for (const event of events) {
        const news = JSON.parse(event.slice("data: ".length));
        page = news.page ?? page;
        yield news;
      }
    }
  } finally {
    clearTimeout(alarm);
    stop.abort();
  }
}

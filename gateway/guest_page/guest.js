// Signs in with the wristband id and access code in the URL fragment, which browsers never send to a server.
// The page also works without this script: the guest then types both.

const form = document.getElementById("sign-in");
const fragment = document.body.dataset.fragment;

if (fragment) {
  // Reloading, going back or bookmarking then shows the balance, instead of repeating a POST.
  history.replaceState(null, "", fragment);
} else if (form && location.hash && !document.querySelector("[role=alert]")) {
  form.elements.number.value = location.hash.slice(1);
  form.submit();
} else if (form) {
  // Going back to a refused code would otherwise repeat its POST, for which the browser shows an error page.
  history.replaceState(null, "", location.href);
}

// Another QR code may be opened in this tab, which changes only the fragment. `replaceState` forgets a POST.
addEventListener("hashchange", () => {
  history.replaceState(null, "", location.href);
  location.reload();
});

// The server keeps nothing before a claim is sent, so this tab keeps the draft: Back, a reload and another language all
// load an empty form.
const claim = document.getElementById("claim");
if ("sent" in document.body.dataset) {
  sessionStorage.removeItem(fragment);
}
if (claim) {
  const fields = [...claim.querySelectorAll("input:not([type=hidden])")];
  const draft = JSON.parse(sessionStorage.getItem(fragment)) ?? {};
  for (const field of fields.filter(({ name }) => draft[name])) {
    field.value ||= draft[field.name];
    for (const fold of document.querySelectorAll(`details:has(#${field.id})`)) {
      fold.open = true;
    }
  }
  const save = () => {
    const typed = Object.fromEntries(fields.map(({ name, value }) => [name, value]));
    sessionStorage.setItem(fragment, JSON.stringify(typed));
  };
  addEventListener("input", save);
  addEventListener("submit", save);
}

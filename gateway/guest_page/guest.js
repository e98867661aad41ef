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
}

// Another QR code may be opened in this tab, which changes only the fragment. `replaceState` forgets a POST.
addEventListener("hashchange", () => {
  history.replaceState(null, "", location.href);
  location.reload();
});

// The theme shows its light and dark switch only once this is set.
document.body.dataset.theme = localStorage.getItem("theme") ?? "auto";

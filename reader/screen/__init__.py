"""Staff input and reader output: console, web page and terminal view. Start with `live` and `staff_input`."""

"""The flows of the console check, and the page and gateway that they drive."""

"""The wheel, the npm packages and the Maven artifacts, as their users install and run them."""
